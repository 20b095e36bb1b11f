package cli

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestTransferDryRunAcceptsOnlyAHealthyVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		leader := c.Active()
		faulty, healthy := c.Others(leader)[0], c.Others(leader)[1]
		dryRun := func(to int32, code int, text string) {
			t.Helper()
			expectExit(t, toolOf(c).command("quorum transfer"), fmt.Sprint("--dry-run --to=", to), code, text)
		}
		dryRun(999, exit.CodeFailed, "node 999 is not a voter")
		c.Isolate(faulty) // for the next second, every status still shows it as healthy
		dryRun(faulty.ID, exit.CodeFailed, "does not respond")
		c.Crash(faulty)
		c.Heal(faulty)
		dryRun(faulty.ID, exit.CodeFailed, "does not respond")
		dryRun(healthy.ID, exit.CodeOK, fmt.Sprint(healthy.ID))
		dryRun(-1, exit.CodeOK, fmt.Sprint(healthy.ID))
		if c.Active() != leader {
			t.Errorf("a dry run has changed the controller:\n%s", c.Describe())
		}
	})
}
