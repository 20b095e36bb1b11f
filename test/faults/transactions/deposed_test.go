package transactions

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/test/harness/records"
)

func (v *virtual) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

// leadAll makes a broker the leader of all partitions of a topic.
func (v *virtual) leadAll(w *Workload, t Topic, b *brokerdtest.Broker) {
	v.t.Helper()
	v.must(await(v.t.Context(), patience, "elect "+b.Name, func(ctx context.Context) error { return w.lead(ctx, t, int(b.ID)-1) }))
}

// writeOne begins a transaction with an offset and a value.
func (v *virtual) writeOne(w *writer) *Transaction {
	v.t.Helper()
	t, err := w.beginNext(v.t.Context())
	v.must(err)
	// franz-go looks for a new coordinator if AddOffsetsToTxn cannot connect, but not if AddPartitionsToTxn cannot.
	v.must(w.addOffsets(v.t.Context(), member{group: w.name, generation: -1}, map[int32]int64{0: t.Number}))
	id := records.ID{Producer: w.number, Sequence: uint64(t.Number)}
	offsets, err := w.produce(v.t.Context(),
		[]*kgo.Record{{Topic: w.nameOf(Plain), Value: records.EncodeValue(id, valueBytes)}})
	v.must(err)
	t.Writes = []Write{{ID: id, Place: Place{Partition{Plain, 0}, offsets[0]}}}
	return t
}

// A deposed coordinator remembers a committed transaction. With TV1 the commit of the next one looks like a retry to
// it. Random faults hardly find this, because the client must leave that coordinator and return within one session
// timeout.
func TestADeposedCoordinatorConfirmsNoLaterTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, ctx := newVirtual(t, 1, 0, time.Minute), t.Context()
		old, next := v.Brokers[0], v.Brokers[1]
		w, err := newWorkload(ctx, v.options(1))
		v.must(err)
		defer w.Close()
		v.leadAll(w, stateTopic, old)
		v.leadAll(w, Plain, next)
		v.leadAll(w, offsetsTopic, next)
		writer := &writer{producer: w.newProducer("writer", 0), number: 1}
		defer writer.close()
		v.must(writer.commit(v.writeOne(writer), func() error { return writer.client.EndTransaction(ctx, kgo.TryCommit) }))
		time.Sleep(time.Second)

		// The old coordinator misses its replacement, and the client finds the next one.
		v.Quorum.Net.Cut(v.Quorum.Nodes[0].Name, old.Name)
		v.Quorum.Net.Partition("client", old.Name)
		v.Quorum.Net.Reset("client")
		v.leadAll(w, stateTopic, next)
		for partition := range int32(partitions) {
			v.AwaitISR(string(stateTopic), partition, 2, 3)
		}
		second := v.writeOne(writer)
		v.Quorum.Net.Rejoin("client", old.Name)

		returned := w.newClient(kgo.SeedBrokers(address(old)), kgo.MaxVersions(TV1.requests()))
		defer returned.Close()
		describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{writer.transactionalID()}}
		described, err := describe.RequestWith(ctx, returned.SeedBrokers()[0])
		v.must(err)
		if got := described.TransactionStates[0]; got.State != "CompleteCommit" {
			t.Fatalf("the old coordinator has %+v, want the state of the first transaction\n%s", got, v.Describe())
		}
		t.Log("the commit returns:", writer.commit(second, func() error {
			end := &kmsg.EndTxnRequest{
				TransactionalID: writer.transactionalID(), ProducerID: writer.id, ProducerEpoch: writer.epoch, Commit: true,
			}
			resp, err := end.RequestWith(ctx, returned.SeedBrokers()[0])
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		}))

		v.Quorum.Net.Heal(v.Quorum.Nodes[0].Name, old.Name)
		view, err := w.readAll(ctx, "the leader", Plain)
		v.must(err)
		conclude(t, 1, Check(&History{Transactions: writer.transactions, Views: []*View{view}}))
	})
}
