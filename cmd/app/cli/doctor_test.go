package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/internal/exit"
)

// checkCause checks the first problem that doctor finds now.
func checkCause(t *testing.T, k *tool, kind finding.Kind, text string) {
	t.Helper()
	var report struct {
		Problems []struct{ Kind, Cause, Fix string }
	}
	out := k.output(t, "doctor -o json")
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatal(err)
	}
	first := append(report.Problems, struct{ Kind, Cause, Fix string }{})[0]
	if first.Kind != string(kind) || !strings.Contains(first.Cause+"\n"+first.Fix, text) {
		t.Errorf("got %+v, want %q with %q", first, kind, text)
	}
}

// checkDoctor gives a cluster time to notice a fault. It checks the first problem, and further texts in the report.
func checkDoctor(t *testing.T, c *brokerdtest.Cluster, kind finding.Kind, cause string, texts ...string) {
	t.Helper()
	time.Sleep(15 * time.Second)
	checkCause(t, toolOf(c.Quorum), kind, cause)
	if len(texts) == 0 {
		return
	}
	report := toolOf(c.Quorum).output(t, "doctor -o wide")
	for _, text := range texts {
		if !strings.Contains(report, text) {
			t.Errorf("the report lacks %q:\n%s", text, report)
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
		checkDoctor(t, c, finding.NoMajority, "start node 102", "waiting for a controller: 1\n",
			"broker 2 does not answer", "1 of 2 brokers accept connections")
		for _, n := range q.Nodes {
			q.Wipe(n)
		}
		checkDoctor(t, c, finding.NoMajority, "have lost their disks", "waiting for a controller: 1\n")
		expectExit(t, toolOf(q).command("quorum apply"), votersFlag(q.Nodes...)+" --dry-run", exit.CodeRefused,
			"brokers of the existing cluster")
	})
}
