package brokerdtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

func TestTransactionsSurviveARecovery(t *testing.T) {
	t.Parallel()
	loseQuorumInTransactions(t, func(c *txnCluster, _, last *fsm.Image) {
		c.Quorum.Start(c.Quorum.Nodes[0])
		time.Sleep(5 * time.Second) // the brokers report to the empty node
		recoverFromBrokers(c.t, c.Cluster, last)
	})
}

func TestTransactionsSurviveTheRestoreOfASnapshotWithoutTheirTopic(t *testing.T) {
	t.Parallel()
	loseQuorumInTransactions(t, func(c *txnCluster, old, _ *fsm.Image) {
		c.Restore(old)
		c.AwaitElected()
		c.AwaitReady()
		time.Sleep(time.Second) // the brokers report their strays
		c.Confirm()
	})
}

// loseQuorumInTransactions destroys the quorum while three transactions are open. After repair, one commits, one aborts
// and one times out. The image old has no __transaction_state, and last is the newest one.
func loseQuorumInTransactions(t *testing.T, repair func(c *txnCluster, old, last *fsm.Image)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 3, nil)
		old := quietImage(c.Cluster)
		commits, aborts, silent := c.newProducer("commits",
			true), c.newProducer("aborts", false), c.newProducer("silent", true)
		for partition := range int32(2) {
			commits.write(partition, "committed")
			aborts.write(partition, "aborted")
			silent.write(partition, "timed out")
		}
		last := quietImage(c.Cluster)
		leader := c.Leader("t", 2)
		c.DestroyQuorum()
		produced := askBroker[*kmsg.ProduceResponse](t, c.Cluster, leader, commits.produceRequest(2, "without a quorum"))
		wantError(t, "Produce", kerr.ErrorForCode(produced.Topics[0].Partitions[0].ErrorCode), nil)

		repair(c, old, last)
		c.AwaitElected()
		c.AwaitSame()

		fresh := c.newProducer("fresh", true)
		if fresh.producerID <= silent.producerID {
			t.Errorf("producer id %d after %d", fresh.producerID, silent.producerID)
		}
		commits.reconnect()
		aborts.reconnect()
		wantError(t, "commit", commits.end(true), nil)
		wantError(t, "abort", aborts.end(false), nil)
		fresh.write(0, "afterwards")
		wantError(t, "commit", fresh.end(true), nil)
		c.wantCommitted("committed", "committed", "without a quorum", "afterwards")
	})
}
