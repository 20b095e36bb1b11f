package operations

import (
	"os"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// patience is the timeout for steps that take seconds on an idle machine.
const patience = 90 * time.Second

// skiff runs the tool on a cluster and fails the test when it fails.
func skiff(t *testing.T, c *harness.Cluster, args ...string) string {
	t.Helper()
	out, err := c.Skiff(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
