package cli

import (
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestTheQuorumIsHealthyWhenInitReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		expectExit(t, toolOf(c).command("quorum init"), votersFlag(c.Nodes...), exit.CodeOK, "true")
		if c.Active() == nil {
			t.Error("no controller is active")
		}
		expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeOK, "")
	})
}

func TestAddingAnUnreachableNodeIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		expectExit(t, toolOf(c).command("quorum add"), "104@nowhere:9093", exit.CodeRefused, "cannot reach node 104")
	})
}
