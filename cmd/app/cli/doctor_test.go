package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func checkCause(t *testing.T, list []*inspect.Finding, kind finding.Kind, text string) {
	t.Helper()
	first := inspect.Finding{}
	if len(list) > 0 {
		first = *list[0]
	}
	if first.Kind != kind || !strings.Contains(first.Cause+"\n"+first.Fix, text) {
		t.Errorf("got %+v, want %q with %q", first, kind, text)
	}
}

// checkDoctorNow checks the first problem without giving the cluster time to notice a fault.
func checkDoctorNow(t *testing.T, c *quorumtest.Cluster, kind finding.Kind, text string) {
	t.Helper()
	report, err := finderOf(c).examine(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkCause(t, report.Problems, kind, text)
}

// checkDoctor gives a cluster time to notice a fault. It checks the first problem, and further texts in the report.
func checkDoctor(t *testing.T, c *brokerdtest.Cluster, kind finding.Kind, cause string, texts ...string) {
	t.Helper()
	time.Sleep(15 * time.Second)
	report, err := finderOf(c.Quorum).examine(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkCause(t, report.Problems, kind, cause)
	for _, text := range texts {
		if lines := doctorTable(report).Lines; !strings.Contains(fmt.Sprint(lines), text) {
			t.Errorf("the report lacks %q: %q", text, lines)
		}
	}
}

func TestDoctorChecksBrokersWithoutAController(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 2, nil)
		q := c.Quorum
		checkDoctor(t, c, "", "", "2 of 2 brokers are active")
		q.Crash(q.Nodes[1])
		q.Crash(q.Nodes[2])
		c.Crash(c.Broker(2))
		checkDoctor(t, c, finding.NoMajority, "start node 102", "waiting for a controller: 1]", "broker 2 does not answer", "1 of 2 brokers accept connections")
		for _, n := range q.Nodes {
			q.Wipe(n)
		}
		checkDoctor(t, c, finding.NoMajority, "have lost their disks", "waiting for a controller: 1]")
		expectExit(t, finderOf(q).quorumApply(), votersFlag(q.Nodes...)+" --dry-run", exit.CodeRefused, "brokers of the existing cluster")
	})
}

func TestDoctorNamesTheCommandsOfALocalCluster(t *testing.T) {
	for state, want := range map[string]string{
		localcluster.Stopped: "restart", localcluster.Failed: "restart", localcluster.Paused: "resume", localcluster.Running: "heal",
	} {
		fixes := localFixesOf([]localcluster.Node{{Name: "x", ID: 103, Role: localcluster.Quorum, View: localcluster.View{State: state}, Isolated: true}}, []string{"--data", "d"})
		if want := "skiff node " + want + " x --data d"; fixes.Nodes[103].Command.String() != want || fixes.Cluster.Fix != fixes.Nodes[103].Fix {
			t.Errorf("%s: got %+v, want %s for the node and the cluster", state, fixes, want)
		}
	}
}
