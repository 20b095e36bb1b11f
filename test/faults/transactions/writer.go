package transactions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// sharedKeys is the number of keys that all writers use. Other keys are unique, so compaction must keep their values.
	sharedKeys = 8
	valueBytes = 32
	// shortPatience is less than a failover takes. So some commits are given up, and a new epoch decides them.
	shortPatience = time.Second
	longPatience  = 3 * transactionTimeout
)

// writer runs random transactions. Its group has the writer's name.
type writer struct {
	*producer
	// number is never 0.
	number uint32
	values uint64

	transactions []*Transaction
	positions    []Position
}

// run ends abruptly with ctx, so it can leave a transaction to its timeout.
func (w *writer) run(ctx context.Context) {
	defer w.close()
	for ctx.Err() == nil {
		patience := longPatience
		if w.oneIn(3) {
			patience = shortPatience
		}
		attempt, cancel := context.WithTimeout(ctx, patience)
		if err := w.transact(attempt); err != nil {
			w.countError(err)
			w.recover(attempt)
		}
		cancel()
		if w.oneIn(4) { // not always, because the next transaction would never overlap with the markers
			attempt, cancel := context.WithTimeout(ctx, shortPatience)
			w.countError(w.fetchPosition(attempt))
			cancel()
		}
		if w.oneIn(2) {
			w.rest(ctx, w.options.Pause)
		}
	}
}

// transact runs one transaction. Late requests arrive before, between and after its writes.
func (w *writer) transact(ctx context.Context) error {
	t, err := w.beginNext(ctx)
	if err != nil {
		return err
	}
	defer func() { w.count(fmt.Sprint(t.Version, " ", t.Outcome)) }()
	if w.oneIn(4) {
		w.linger(ctx)
	}
	for range 2 {
		if err := w.write(ctx, t); err != nil {
			return err
		}
		if !t.HasOffset && w.oneIn(3) {
			t.HasOffset = true
			if err := w.addOffsets(ctx, member{group: w.name, generation: -1}, map[int32]int64{0: t.Number}); err != nil {
				return err
			}
		}
		w.linger(ctx)
		if w.oneIn(20) {
			return w.quit(ctx, t)
		}
	}
	return w.end(ctx, t)
}

// beginNext begins a transaction, and adds it to the history.
func (w *writer) beginNext(ctx context.Context) (*Transaction, error) {
	if err := w.begin(ctx); err != nil {
		return nil, err
	}
	t := &Transaction{
		Writer: w.number, Number: int64(len(w.transactions)), Version: w.version,
		ProducerID: w.id, ProducerEpoch: w.epoch, Outcome: Aborted,
	}
	w.transactions = append(w.transactions, t)
	return t, nil
}

func (w *writer) end(ctx context.Context, t *Transaction) error {
	switch {
	case w.oneIn(200): // only the timeout ends it, and no later marker of this producer can hide a fault
		w.close()
		w.abandoned++
		w.count("abandoned")
		return nil
	case w.oneIn(3):
		return w.client.EndTransaction(ctx, kgo.TryAbort)
	}
	return w.commit(t, func() error { return w.client.EndTransaction(ctx, kgo.TryCommit) })
}

// commit records the outcome of a call that commits t.
func (w *writer) commit(t *Transaction, call func() error) error {
	t.Outcome, t.CommitCalled = Unknown, w.clock.Add(1)
	err := call()
	if err == nil {
		t.Outcome = Committed
	}
	return err
}

// write sends one to three values, and waits for their acknowledgements.
func (w *writer) write(ctx context.Context, t *Transaction) error {
	first := len(t.Writes)
	offsets, err := w.produce(ctx, w.nextRecords(t))
	for i, offset := range offsets {
		t.Writes[first+i].Offset = offset
	}
	return err
}

// nextRecords adds unacknowledged writes to t, and returns their records.
func (w *writer) nextRecords(t *Transaction) (batch []*kgo.Record) {
	for range 1 + w.random.IntN(3) {
		w.values++
		write := Write{ID: records.ID{Producer: w.number, Sequence: w.values}, Place: Place{
			Partition{Plain, w.random.Int32N(partitions)}, noOffset,
		}}
		if len(t.Writes) > 0 && !w.oneIn(3) {
			write.Partition.Topic, write.Key = Compacted, write.ID.String()
			if w.oneIn(2) {
				write.Key = fmt.Sprint(w.random.IntN(sharedKeys))
			}
		}
		t.Writes = append(t.Writes, write)
		batch = append(batch, &kgo.Record{
			Topic: w.nameOf(write.Partition.Topic), Partition: write.Partition.Number,
			Key: []byte(write.Key), Value: records.EncodeValue(write.ID, valueBytes),
		})
	}
	return batch
}

// quit aborts while writes are in flight, as Java's producer does after its delivery timeout. franz-go would wait for
// them. A write that is appended after the marker opens a transaction that no coordinator knows (KIP-890).
func (w *writer) quit(ctx context.Context, t *Transaction) error {
	defer w.close()
	defer w.options.Proxy.delayVerifications(w.transactionalID())()
	for _, r := range w.nextRecords(t) {
		w.client.Produce(ctx, r, nil)
	}
	w.rest(ctx, verificationDelayMax/10)
	abort := &kmsg.EndTxnRequest{TransactionalID: w.transactionalID(), ProducerID: w.id, ProducerEpoch: w.epoch}
	_, err := abort.RequestWith(ctx, w.client) // the next epoch aborts it if this is refused
	flush, cancel := context.WithTimeout(ctx, verificationDelayMax)
	defer cancel()
	if failed := w.client.Flush(flush); !errors.Is(failed, context.DeadlineExceeded) {
		err = errors.Join(err, failed)
	}
	return err
}

// fetchPosition records the stable offset of the writer's group.
func (w *writer) fetchPosition(ctx context.Context) error {
	offsets, err := w.stableOffsets(ctx, w.name)
	if err == nil {
		w.positions = append(w.positions,
			Position{Writer: w.number, After: int64(len(w.transactions)) - 1, Offset: offsets[0]})
	}
	return err
}
