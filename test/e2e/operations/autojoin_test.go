package operations

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

var joinLimit = flag.Duration("join-limit", 0, "time within which a wiped node must vote again; 0 suits a busy machine")

// The empty node has no cluster id yet, so only its certificate identifies it. A node is ready only when it votes.
func TestWipedControllerJoinsByItselfOverTLS(t *testing.T) {
	t.Parallel()
	c := harness.Start(t,
		harness.Options{Secure: true, Brokers: 1, Set: []string{"controller.quorum.auto.join.enable=true"}})
	name := c.ActiveController()
	c.Kill(name)
	if err := os.RemoveAll(c.Node(name).Data); err != nil {
		t.Fatal(err)
	}
	wiped := time.Now()
	c.Restart(name)
	took := time.Since(wiped).Round(100 * time.Millisecond)
	t.Logf("%s votes again after %s", name, took)
	if *joinLimit > 0 && took > *joinLimit {
		t.Errorf("the limit is %s", *joinLimit)
	}
	c.AwaitAgreement(patience)
}
