package brokerdtest_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
)

// The producers wait for markers that never arrive, and are more than the verifier has connections.
func TestStuckTransactionsDoNotStarveTheVerificationOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		healthy := c.newProducer("healthy", true)
		partition := c.remotePartition()
		c.lost.Store(int32(kmsg.WriteTxnMarkers))
		var stuck []*kmsg.ProduceRequest
		for i := range 30 {
			p := c.newProducer(fmt.Sprint("stuck", i), true)
			p.write(partition, "v")
			wantError(t, "EndTxn", p.end(true), nil)
			stuck = append(stuck, p.produceRequest(partition, "next"))
			synctest.Wait() // the verifier's first connection is idle again, so the next producer opens no second one
		}
		dials := c.dials.Load()
		var running sync.WaitGroup
		for _, req := range stuck {
			running.Go(func() {
				if err := c.send(req); err != kerr.NotEnoughReplicas { //nolint:errorlint // Kafka's errors are not wrapped
					t.Errorf("a stuck producer got %v", err)
				}
			})
			synctest.Wait() // verifications that arrive together can share a connection
		}
		begun := time.Now()
		if healthy.write(partition, "v"); time.Since(begun) > 200*time.Millisecond {
			t.Errorf("the healthy producer waited for %s", time.Since(begun))
		}
		running.Wait()
		if n := c.dials.Load() - dials; n != 7 {
			t.Errorf("the verifier opened %d more connections, want 7", n)
		}
	})
}

// The markers need several entries. The batches are in descending order, and some are not in the transaction.
func TestATransactionWithManyPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		p := c.newProducer("p", false)
		leader := c.Leader("t", c.remotePartition())
		create := kmsg.CreateTopicsRequestTopic{Topic: "wide", NumPartitions: -1, ReplicationFactor: -1}
		add := &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: p.id, ProducerID: p.producerID,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "wide"}},
		}
		req := p.produceRequest(0, "v")
		batch := req.Topics[0].Partitions[0].Records
		req.Topics[0] = kmsg.ProduceRequestTopic{Topic: "wide"}
		for i := int32(209); i >= 0; i-- {
			create.ReplicaAssignment = append(create.ReplicaAssignment,
				kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: []int32{leader.ID}})
			req.Topics[0].Partitions = append(req.Topics[0].Partitions,
				kmsg.ProduceRequestTopicPartition{Partition: i, Records: batch})
			if i > 10 || i%2 == 0 {
				add.Topics[0].Partitions = append(add.Topics[0].Partitions, i)
			}
		}
		slices.Reverse(create.ReplicaAssignment)
		p.ask(&kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{create}})
		c.AwaitSame()
		p.ask(add)
		for _, result := range askBroker[*kmsg.ProduceResponse](t, c.Cluster, leader, req).Topics[0].Partitions {
			var want error
			if !slices.Contains(add.Topics[0].Partitions, result.Partition) {
				want = kerr.TransactionAbortable
			}
			wantError(t, fmt.Sprint("partition ", result.Partition), kerr.ErrorForCode(result.ErrorCode), want)
		}
		wantError(t, "EndTxn", p.end(true), nil)
		time.Sleep(time.Second)
		ends, err := kadm.NewClient(c.Client()).ListCommittedOffsets(t.Context(), "wide")
		for _, i := range add.Topics[0].Partitions {
			if end := ends["wide"][i]; err != nil || end.Offset != 2 {
				t.Fatalf("partition %d is stable up to %+v, %v", i, end, err)
			}
		}
	})
}

// Brokers log in to each other with SASL, and are super users.
func TestBrokersLogInToEndTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.Listeners[1].Security.SASL = sasl.NewServer(sasl.Config{
				Mechanisms: []string{sasl.Plain}, Passwords: map[string]fsm.Secret{"broker": "pencil"},
			}, cfg.Logger)
			cfg.InterBroker, cfg.InterBrokerSASL = "INTERNAL", plain.Auth{User: "broker", Pass: "pencil"}.AsMechanism()
			cfg.Access = access.Settings{Enabled: true, SuperUsers: []string{"User:broker", "User:ANONYMOUS"}}
		})
		p := c.newProducer("p", true)
		for i := range 2 {
			p.write(c.remotePartition(), fmt.Sprint(i))
			wantError(t, "EndTxn", p.end(i == 1), nil)
		}
		c.wantCommitted("1")
	})
}

// The snapshot lacks a topic of the transaction. The operator can still restore a newer one, so the marker must not
// count as unnecessary (I22).
func TestAMarkerWaitsForTheConfirmationOfARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		p := c.newProducer("p", true)
		saved := c.Image()
		c.CreateTopic("newer", 1, 2, nil)
		req := p.produceRequest(0, "v")
		req.Topics[0].Topic = "newer"
		wantError(t, "Produce", c.send(req), nil)
		c.DestroyQuorum()
		c.Restore(saved)
		c.AwaitElected()
		c.AwaitISR(fsm.TransactionsTopic, 0, 1, 2)
		time.Sleep(time.Second)
		p.reconnect()
		wantError(t, "EndTxn", p.end(true), nil)
		state := func() string {
			return p.ask(&kmsg.DescribeTransactionsRequest{
				TransactionalIDs: []string{p.id},
			}).(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State
		}
		if time.Sleep(10 * time.Second); state() != "PrepareCommit" {
			t.Fatalf("before the confirmation, the transaction is %s", state())
		}
		c.Confirm()
		c.Await("the end of the transaction", func() bool { return state() == "CompleteCommit" })
	})
}
