package operations

import (
	"os"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/test/harness"
)

// The empty node has no cluster id yet, so only its certificate identifies it. A node is ready only when it votes.
func TestWipedControllerJoinsByItselfOverTLS(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Secure: true, Brokers: 1, Set: []string{"controller.quorum.auto.join.enable=true"}})
	name := c.ActiveController()
	c.Kill(name)
	if err := os.RemoveAll(c.Node(name).Data); err != nil {
		t.Fatal(err)
	}
	wiped := time.Now()
	c.Restart(name)
	t.Logf("%s votes again after %s", name, time.Since(wiped).Round(100*time.Millisecond))
	c.AwaitAgreement(patience)
}
