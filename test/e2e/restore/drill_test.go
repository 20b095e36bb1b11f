package restore

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/test/harness"
)

// refusal is the timeout for a process that must refuse to start.
const refusal = 60 * time.Second

// emptyQuorum starts an uninitialized quorum node.
func emptyQuorum(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.Start(t, harness.Options{NoBrokers: true, Controllers: 1})
	destroyQuorum(t, c)
	startEmpty(t, c)
	return c
}

// small is a cluster with one node of each kind and a topic.
func small(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	skiff(t, c, "topic", "create", "orders")
	return c
}

// brokerAt starts the cluster's stopped broker with the address of another quorum.
func brokerAt(t *testing.T, of *harness.Cluster, broker localcluster.Node, quorum *harness.Cluster) (output string, code int) {
	t.Helper()
	return run(t, refusal, "brokerd", "--config", filepath.Join(of.Dir(), "conf", broker.Name+".properties"),
		"--controllers", strings.Join(quorum.Controllers(), ","))
}

// wantForeign checks that a broker refused a quorum permanently and named the next step.
func wantForeign(t *testing.T, output string, code int, words ...string) {
	t.Helper()
	if code != exit.CodeRefused {
		t.Errorf("exit %d, want 78:\n%s", code, output)
	}
	for _, w := range append(words, "fix") {
		if !strings.Contains(output, w) {
			t.Errorf("the refusal does not say %q:\n%s", w, output)
		}
	}
}

// A restore drill does not affect production, even if it uses the same cluster id. A production broker refuses a drill
// quorum with another id.
func TestDrillLeavesProductionAlone(t *testing.T) {
	production := small(t)
	file := filepath.Join(production.Dir(), "s.snapshot")
	lineage := save(t, production, file).Lineage().ID
	drill, twin := emptyQuorum(t), emptyQuorum(t)
	restore(t, drill, file)
	restore(t, twin, file, "--replace", "--yes-go-back", "--yes-end-the-running-quorum")
	for _, c := range []*harness.Cluster{drill, twin} {
		awaitLineage(t, c, "c1", lineage.UUID.String())
	}
	skiff(t, production, "topic", "create", "goes-on")
	agreed := production.AwaitAgreement(patience)
	if agreed.Lineage.UUID != lineage.UUID.String() {
		t.Errorf("production follows lineage %+v", agreed.Lineage)
	}
	broker := production.Node("b1")
	production.StopNode("b1")
	output, code := brokerAt(t, production, broker, drill)
	wantForeign(t, output, code, agreed.ClusterID)
	production.Restart("b1")
	if agreed := production.AwaitAgreement(patience); agreed.Lineage.UUID != lineage.UUID.String() {
		t.Errorf("production follows lineage %+v", agreed.Lineage)
	}
}

// Two restores of one file are different clusters. A broker of one refuses the other.
func TestSameFileRestoredTwice(t *testing.T) {
	first := small(t)
	file := filepath.Join(first.Dir(), "s.snapshot")
	lost := save(t, first, file).Lineage().ID
	destroyQuorum(t, first)
	startEmpty(t, first)
	restore(t, first, file, "--replace", "--yes-go-back")
	awaitLineage(t, first, "b1", lost.UUID.String())
	followed := first.AwaitAgreement(patience).Lineage
	second := emptyQuorum(t)
	restore(t, second, file, "--replace", "--yes-go-back", "--yes-end-the-running-quorum")
	awaitLineage(t, second, "c1", lost.UUID.String())

	broker := first.Node("b1")
	first.StopNode("b1")
	output, code := brokerAt(t, first, broker, second)
	wantForeign(t, output, code, followed.UUID, "skiff broker adopt")
	first.Restart("b1")
	if now := first.AwaitAgreement(patience).Lineage; now != followed {
		t.Errorf("lineage %+v, was %+v", now, followed)
	}
}

// A node with a disk from before the restore exits when it reaches the restored quorum, and at every later start.
func TestDirectoryOfTheLostQuorumIsRefused(t *testing.T) {
	c := harness.Start(t, harness.Options{NoBrokers: true})
	file := filepath.Join(c.Dir(), "s.snapshot")
	saved := save(t, c, file)
	lost := saved.Lineage().ID
	for ms := range 5 {
		skiff(t, c, "config", "set", "cluster", fmt.Sprintf("log.retention.ms=%d", 1000+ms))
	}
	old := destroyQuorum(t, c)
	startEmpty(t, c)
	restore(t, c, file, "--replace")
	awaitLineage(t, c, "c1", lost.UUID.String())
	back := c.Node("c3")
	c.StopNode("c3")
	for range 2 {
		output, code := run(t, refusal, "quorumd", "--config", filepath.Join(c.Dir(), "conf", "c3.properties"),
			"--data-dir", filepath.Join(old, back.Name))
		if code != exit.CodeRefused || !strings.Contains(output, "superseded") ||
			!strings.Contains(output, lost.UUID.String()) || !strings.Contains(output, "skiff quorum rejoin") {
			t.Errorf("exit %d, want 78 and the reason:\n%s", code, output)
		}
	}
	disk, err := raftstore.ReadDisk(filepath.Join(old, back.Name))
	if err != nil {
		t.Fatal(err)
	}
	output, _ := run(t, refusal, "quorumd", "--config", filepath.Join(c.Dir(), "conf", "c3.properties"),
		"--data-dir", filepath.Join(old, back.Name))
	want := fmt.Sprintf("this directory ends at %d)", disk.Image.AppliedOffset())
	if !strings.Contains(output, want) || disk.Image.AppliedOffset() <= saved.AppliedOffset() {
		t.Errorf("the message must describe the directory as a witness: want %q in\n%s", want, output)
	}
	c.Restart("c3")
	c.AwaitAgreement(patience)
}
