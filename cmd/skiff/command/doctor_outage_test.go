package command

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
)

// checkDoctor gives a cluster time to notice a fault. It checks the first problem, and further texts in the report.
func checkDoctor(t *testing.T, c *brokerdtest.Cluster, kind problemKind, cause string, texts ...string) {
	t.Helper()
	time.Sleep(15 * time.Second)
	report, err := finderOf(c.Quorum).examine(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkCause(t, report.Problems, kind, cause)
	for _, text := range texts {
		if lines := report.table().Lines; !strings.Contains(fmt.Sprint(lines), text) {
			t.Errorf("the report lacks %q: %q", text, lines)
		}
	}
}

func TestDoctorChecksBrokersWithoutAController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 2, nil)
		q := c.Quorum
		checkDoctor(t, c, "", "", "2 of 2 brokers are active")
		q.Crash(q.Nodes[1])
		q.Crash(q.Nodes[2])
		c.Crash(c.Broker(2))
		checkDoctor(t, c, problemNoMajority, "start node 102", "waiting for a controller: 1]", "broker 2 does not answer", "1 of 2 brokers accept connections")
		for _, n := range q.Nodes {
			q.Wipe(n)
		}
		checkDoctor(t, c, problemNoMajority, "have lost their disks", "waiting for a controller: 1]")
		expectExit(t, finderOf(q).quorumApply(), votersFlag(q.Nodes...)+" --dry-run", exit.CodeRefused, "brokers of the existing cluster")
	})
}

func TestDoctorFindsARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		q, n, backup := c.Quorum, c.Quorum.Nodes[0], t.TempDir()
		q.Crash(n)
		if err := os.CopyFS(backup, os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
		q.Start(n)
		c.CreateTopic("newer", 12, 1, nil)
		q.Crash(n)
		time.Sleep(5 * time.Second)
		n.Dir = backup
		q.Start(n)
		checkDoctor(t, c, problemRolledBack, "`skiff quorum recover --voters 101@c1:9093 --dry-run`", "waiting for a controller: 1]")
	})
}
