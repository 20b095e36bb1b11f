package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// Raft rejects barriers during a transfer.
// If the transfer fails, the node still leads, so it must still check for a rollback.
func TestRollbackCheckOutlastsAFailedTransfer(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		c.AwaitSame()
		leader := c.Active()
		target := c.Others(leader)[0]
		c.Isolate(target)
		transferred := make(chan error, 1)
		go func() { transferred <- leader.TransferUnchecked(target.ID) }()
		synctest.Wait()
		if err := leader.RaftBarrier(); err != nil {
			t.Errorf("barrier during a transfer: %v", err)
		}
		if <-transferred == nil {
			t.Error("the transfer to an isolated node succeeded")
		}
		time.Sleep(15 * time.Second) // the abandoned request must time out before the bubble ends
	})
}
