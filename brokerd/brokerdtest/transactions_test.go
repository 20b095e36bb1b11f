package brokerdtest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// bothProtocols runs a test in a bubble with the classic transaction protocol, and with that of KIP-890.
func bothProtocols(t *testing.T, test func(t *testing.T, tv2 bool)) {
	t.Helper()
	t.Parallel()
	for name, tv2 := range map[string]bool{"TV1": false, "TV2": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, tv2) })
		})
	}
}

// franz-go copies a topic, and aborts every second transaction. Each record must arrive once (I25, I29).
func TestAClientCopiesATopicExactlyOnce(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		c.CreateTopic("in", 1, 3, nil)
		want := produce(t, c.Client(), "in", 0, 9)
		versions := kversion.Stable()
		if !tv2 {
			versions = kversion.V3_7_0()
		}
		session, err := kgo.NewGroupTransactSession(append(c.Client().Opts(),
			kgo.MaxVersions(versions), kgo.TransactionalID("copier"), kgo.ConsumerGroup("g"),
			kgo.ConsumeTopics("in"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		)...)
		if err != nil {
			t.Fatal(err)
		}
		defer session.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for round, copied := 0, 0; copied < len(want); round++ {
			records := session.PollRecords(ctx, 3).Records()
			wantError(t, "begin", session.Begin(), nil)
			for _, r := range records {
				wantError(t, "produce", session.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: r.Value}).FirstErr(), nil)
			}
			committed, err := session.End(ctx, round%2 == 1)
			if wantError(t, "end", err, nil); committed {
				copied += len(records)
			}
		}
		c.wantCommitted(want...)
		admin := kadm.NewClient(c.Client())
		offsets, err := admin.FetchOffsets(kadm.RequireStable(ctx), "g")
		if o, _ := offsets.Lookup("in", 0); err != nil || o.At != int64(len(want)) {
			t.Fatalf("the group is at %v, %v", offsets, err)
		}
		described, err := admin.DescribeTransactions(ctx, "copier")
		if d := described["copier"]; err != nil || d.State != "CompleteCommit" || (d.ProducerEpoch > 0) != tv2 {
			t.Fatalf("described %+v, %v", d, err)
		}
	})
}

func TestTransactionsWorkOnASingleBroker(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 1, nil)
		p := c.newProducer("p", tv2)
		for i := range 4 {
			p.write(0, fmt.Sprint(i))
			wantError(t, "EndTxn", p.end(i%2 == 0), nil)
		}
		c.wantCommitted("0", "2")
	})
}

// Nothing on the way of a transaction polls or pauses. The bubble's clock advances only if all goroutines wait for it.
func TestATransactionWaitsForNoTimer(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		c.newProducer("first", tv2)
		s := topicconfig.Of(c.Image(), nil, fsm.TransactionsTopic)
		if s.MinInSyncReplicas != 2 || s.FlushMessages != 1 || !s.Compact {
			t.Errorf("%s has the settings %+v", fsm.TransactionsTopic, s)
		}
		time.Sleep(time.Second) // the followers have found the new topic
		p, begun := c.newProducer("p", tv2), time.Now()
		for range 5 {
			for partition := range int32(3) {
				p.write(partition, "v")
			}
			wantError(t, "EndTxn", p.end(true), nil)
		}
		if took := time.Since(begun); took > 0 {
			t.Errorf("five transactions waited for %s", took)
		}
	})
}

func TestANewProducerFencesItsPredecessor(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		old := c.newProducer("p", tv2)
		old.write(0, "old")
		successor := c.newProducer("p", tv2)
		for partition := range int32(3) { // only the first has a marker with the new epoch
			wantError(t, "Produce", c.send(old.produceRequest(partition, "fenced")), kerr.InvalidProducerEpoch)
		}
		wantError(t, "EndTxn", old.end(true), kerr.ProducerFenced)
		successor.write(0, "new")
		wantError(t, "EndTxn", successor.end(true), nil)
		c.wantCommitted("new")
	})
}

// Without verification, the batch would open a transaction that no coordinator ends (I27).
func TestALateProduceOpensNoTransaction(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		p := c.newProducer("p", tv2)
		var late []*kmsg.ProduceRequest
		for partition := range int32(3) {
			p.write(partition, "aborted")
			late = append(late, p.produceRequest(partition, "late"))
		}
		wantError(t, "EndTxn", p.end(false), nil)
		c.awaitDecided()
		for _, req := range late {
			if tv2 {
				wantError(t, "Produce", c.send(req), kerr.InvalidProducerEpoch)
				continue
			}
			wantError(t, "Produce 11", c.send(req), kerr.TransactionAbortable)
			req.Version = 10
			wantError(t, "Produce 10", c.send(req), kerr.InvalidTxnState)
		}
		c.wantCommitted()
	})
}

// Kafka commits the first half of the second transaction here (KAFKA-17754, I28).
func TestALateEndTxnDoesNotTearTheNextTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 1, nil)
		p := c.newProducer("p", false)
		p.write(0, "committed")
		givenUp, late := p.conn, p.endRequest(true)
		p.reconnect()
		wantError(t, "the retry", p.end(true), nil)
		p.write(0, "first half")
		if resp, err := givenUp.Request(t.Context(), late); err == nil {
			t.Fatalf("the late request got %+v, and its connection stays open", resp)
		}
		p.write(0, "second half")
		wantError(t, "EndTxn", p.end(false), nil)
		c.wantCommitted("committed")
	})
}

func TestATransactionSurvivesTheLossOfAnyBroker(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		p := c.newProducer("p", tv2)
		var want []string
		for _, victim := range c.Brokers {
			for partition := range int32(3) {
				want = append(want, fmt.Sprint("before ", victim.ID, partition))
				p.write(partition, want[len(want)-1])
			}
			c.Crash(victim)
			c.Await("the fencing", func() bool { return fenced(c.Cluster, victim) })
			c.AwaitSame()
			time.Sleep(time.Second) // the next coordinator has loaded its partition
			p.reconnect()
			for partition := range int32(3) {
				want = append(want, fmt.Sprint("after ", victim.ID, partition))
				p.write(partition, want[len(want)-1])
			}
			wantError(t, "EndTxn", p.end(true), nil)
			c.Start(victim)
			for partition := range int32(3) {
				c.AwaitISR("t", partition, 1, 2, 3)
			}
			c.AwaitISR(fsm.TransactionsTopic, 0, 1, 2, 3)
		}
		c.wantCommitted(want...)
	})
}

// The coordinator has acknowledged the commit, and only its own partition has the marker (I26).
func TestTheNextCoordinatorSendsTheMissingMarkers(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		p := c.newProducer("p", tv2)
		for partition := range int32(3) {
			p.write(partition, fmt.Sprint(partition))
		}
		c.lost.Store(int32(kmsg.WriteTxnMarkers))
		wantError(t, "EndTxn", p.end(true), nil)
		time.Sleep(20 * time.Second)
		if stable, high := c.ends(c.remotePartition()); stable != 0 || high != 1 {
			t.Fatalf("without its marker, the partition is stable up to %d of %d", stable, high)
		}
		c.Crash(c.coordinator())
		c.lost.Store(0)
		c.wantCommitted("0", "1", "2")
	})
}

// The old leader never responds. The marker must not wait for the timeout of that request.
func TestAMarkerFollowsItsPartitionToTheNextLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 3, nil)
		p := c.newProducer("p", true)
		partition := c.remotePartition()
		p.write(partition, "v")
		c.lost.Store(int32(kmsg.WriteTxnMarkers))
		wantError(t, "EndTxn", p.end(true), nil)
		synctest.Wait()
		c.lost.Store(0)
		begun := time.Now()
		moves := kadm.AlterPartitionAssignmentsReq{"t": {partition: {c.coordinator().ID}}}
		if _, err := kadm.NewClient(c.Client()).AlterPartitionAssignments(t.Context(), moves); err != nil {
			t.Fatal(err)
		}
		if c.awaitDecided(); time.Since(begun) > time.Second {
			t.Errorf("the marker took %s", time.Since(begun))
		}
		c.wantCommitted("v")
	})
}

// The refused batch keeps its place: the next one must not overtake it (KAFKA-14920).
func TestProduceIsRetriableWhileTheCoordinatorIsUnreachable(t *testing.T) {
	bothProtocols(t, func(t *testing.T, tv2 bool) {
		c := newTxnCluster(t, 3, nil)
		p := c.newProducer("p", tv2)
		partition := c.remotePartition()
		p.add(partition)
		first, second := p.produceRequest(partition, "first"), p.produceRequest(partition, "second")
		c.lost.Store(int32(kmsg.AddPartitionsToTxn))
		begun := time.Now()
		if wantError(t, "unverified", c.send(first), kerr.NotEnoughReplicas); time.Since(begun) != time.Second {
			t.Errorf("the request waited for %s", time.Since(begun))
		}
		c.lost.Store(0)
		wantError(t, "overtaking", c.send(second), kerr.OutOfOrderSequenceNumber)
		wantError(t, "first", c.send(first), nil)
		c.lost.Store(int32(kmsg.AddPartitionsToTxn)) // only the first batch needs the coordinator
		wantError(t, "second", c.send(second), nil)
		wantError(t, "EndTxn", p.end(true), nil)
		c.wantCommitted("first", "second")
	})
}

func TestATopicThatWasCreatedAgainGetsNoMarker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		p := c.newProducer("p", true)
		p.write(0, "deleted")
		p.write(1, "deleted")
		if _, err := kadm.NewClient(c.Client()).DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		c.CreateTopic("t", 2, 2, nil)
		wantError(t, "EndTxn", p.end(true), nil)
		p.write(0, "next")
		wantError(t, "EndTxn", p.end(true), nil)
		c.wantCommitted("next")
		if _, high := c.ends(1); high != 0 {
			t.Errorf("the new partition has %d offsets", high)
		}
	})
}

// A client listener accepts an operator's marker, but neither a coordinator's nor a verification.
func TestOnlyBrokersSendMarkersAndVerifications(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.InterBroker = "INTERNAL"
		})
		p := c.newProducer("p", false)
		partition := c.remotePartition()
		p.write(partition, "aborted")
		verify := &kmsg.AddPartitionsToTxnRequest{
			Version: 4, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: "p"}},
		}
		wantError(t, "verification", kerr.ErrorForCode(p.ask(verify).(*kmsg.AddPartitionsToTxnResponse).ErrorCode),
			kerr.ClusterAuthorizationFailed)

		abort := &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: p.producerID, ProducerEpoch: p.epoch, CoordinatorEpoch: 1000,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{partition}}},
		}}}
		send := func() error {
			return kerr.ErrorForCode(askBroker[*kmsg.WriteTxnMarkersResponse](t, c.Cluster,
				c.Leader("t", partition), abort).Markers[0].Topics[0].Partitions[0].ErrorCode)
		}
		const prepareOffsetTag = 20003
		abort.Markers[0].UnknownTags.Set(prepareOffsetTag, make([]byte, 8))
		wantError(t, "a coordinator's marker", send(), kerr.ClusterAuthorizationFailed)
		abort.Markers[0].UnknownTags = kmsg.Tags{}
		wantError(t, "an operator's marker", send(), nil)
		wantError(t, "the same without a transaction", send(), kerr.InvalidTxnState)
		c.wantCommitted()

		wantError(t, "EndTxn", p.end(false), nil)
		p.write(partition, "committed") // the operator's coordinator epoch has not fenced the real one
		wantError(t, "EndTxn", p.end(true), nil)
		c.wantCommitted("committed")
	})
}
