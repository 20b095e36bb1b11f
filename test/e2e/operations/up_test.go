package operations

import (
	"os"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// A newcomer tries `skiff quorum remove` on the cluster of `make up`, and starts that cluster again the next day.
func TestLocalClusterStartsWithoutARemovedNode(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Brokers: 1})
	skiff := func(args ...string) {
		t.Helper()
		if out, err := c.Skiff(args...); err != nil {
			t.Fatalf("skiff %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	removed := c.Node("c1")
	add := "skiff quorum add 101@" + removed.Addresses[0]
	skiff("quorum", "remove", "101", "--accept-no-margin")
	awaitCause(t, c, "", "") // the user cannot take the node's address out of a local cluster
	c.CrashAll()

	c.Start() // with its old directory, the node exits
	c.CrashAll()
	if !strings.Contains(c.Output(), "c1 was removed from the quorum") || !strings.Contains(c.Output(), add) {
		t.Errorf("the output does not explain c1:\n%s", c.Output())
	}

	if err := os.RemoveAll(removed.Data); err != nil {
		t.Fatal(err)
	}
	c.Start() // with an empty directory, the node runs but is not ready
	skiff(strings.Fields(add)[1:]...)
	c.AwaitReady("c1")
}

func TestLocalClusterStartsWithoutARemovedBroker(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 2})
	if out, err := c.Skiff("broker", "remove", "1"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c.CrashAll()

	c.Start()
	if out, err := c.Skiff("topic", "create", "orders", "--replication-factor", "1"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, command := range []string{"node restart b1", "explain broker 1"} {
		out, err := c.Skiff(strings.Fields(command)...)
		if err == nil || !strings.Contains(out+err.Error(), "empty log directories") {
			t.Errorf("skiff %s does not say how to add the broker again: %v\n%s", command, err, out)
		}
	}
}
