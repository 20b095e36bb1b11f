package partlog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// rememberedBatches is the number of batches per producer that duplicate detection covers. An idempotent client has at
// most five requests in flight (Kafka's ProducerStateEntry.NUM_BATCHES_TO_RETAIN).
const rememberedBatches = 5

// sentBatch is one batch an idempotent producer has appended.
type sentBatch struct {
	firstSequence, lastSequence int32
	lastOffset                  int64
	offsetDelta                 int32
	maxTimestamp                int64
}

// producer is the state of one producer id.
type producer struct {
	epoch int16
	// lastSeenMs is the later of the producer's highest timestamp and the broker's time at its last append. The
	// timestamp alone would expire a producer that writes old data.
	lastSeenMs int64
	// batches holds the last count batches of this epoch, oldest first.
	batches [rememberedBatches]sentBatch
	count   int
	// marker is nil until a transaction of the producer has ended.
	marker *lastMarker
}

func (p *producer) sent() []sentBatch { return p.batches[:p.count] }

func (p *producer) remember(b sentBatch) {
	if p.count == rememberedBatches {
		copy(p.batches[:], p.batches[1:])
		p.count--
	}
	p.batches[p.count] = b
	p.count++
}

// producers is the state of a log's idempotent producers (KIP-98), like Kafka's ProducerStateManager.
//
// It is derived from the batches, so every replica builds the same state and a new leader also detects retries.
// Snapshots speed up the rebuild, and keep the state of batches that retention has deleted.
type producers struct {
	byID map[int64]*producer
	// limit caps the size of byID (I20). At the limit, the longest idle producers are evicted. The next batch of an
	// evicted producer is accepted with any sequence number. A producer with an open transaction is never evicted.
	limit int
	// txns has the transactions. Invariant: the producer of each open one is in byID.
	txns transactions
	// verifying has the leader's verification entries by producer id, at most limit. They are not stored.
	verifying map[int64]*verificationEntry
}

func newProducers(most int) *producers {
	return &producers{limit: most}
}

// add stores a producer. It creates the map, which most logs of a large broker never need.
func (ps *producers) add(id int64, p *producer) {
	if ps.byID == nil {
		ps.byID = map[int64]*producer{}
	}
	ps.byID[id] = p
}

// check validates a batch's producer epoch, transaction and sequence number, like Kafka's ProducerAppendInfo. If the
// batch is a duplicate, it returns the original. Outside a transaction, an unknown producer may start at any sequence
// number, because its state may have expired (KIP-360).
//
// Suppose that a producer in epoch 3 has appended six batches with sequences 0-9, 10-19, and so on up to 50-59:
//
//	epoch 3, 60-69   accepted
//	epoch 3, 20-29   duplicate: the client gets the original offsets
//	epoch 3, 0-9     ErrOutOfOrderSequence: only the last five batches are remembered
//	epoch 3, 70-79   ErrOutOfOrderSequence: 60-69 is missing
//	epoch 4, 0-9     accepted: a new epoch starts at 0
//	epoch 2, any     ErrInvalidProducerEpoch
//
// Rejecting 70-79 keeps the records in order when 60-69 failed and the client is about to retry it.
func (ps *producers) check(h recordbatch.Header, opts AppendOptions) (*sentBatch, error) {
	if h.ProducerID < 0 {
		return nil, nil
	}
	p, known := ps.byID[h.ProducerID]
	if !known {
		if open := len(ps.txns.open); open >= ps.limit {
			return nil, fmt.Errorf("%w: the partition has %d, so it cannot remember producer %d",
				ErrTooManyTransactions, open, h.ProducerID)
		}
		return nil, ps.checkTransaction(nil, h, opts.Verification)
	}
	if err := p.checkEpoch(h.ProducerID, h.ProducerEpoch); err != nil {
		return nil, err
	}
	sequenced := opts.Origin == OriginClient && h.IsIdempotent()
	if sequenced && h.ProducerEpoch == p.epoch {
		for i, b := range p.sent() {
			if b.firstSequence == h.BaseSequence && b.lastSequence == lastSequence(h) {
				return &p.batches[i], nil
			}
		}
	}
	if err := ps.checkTransaction(p, h, opts.Verification); err != nil || !sequenced {
		return nil, err
	}
	return nil, p.checkSequence(h)
}

// checkEpoch refuses a producer epoch below the log's.
func (p *producer) checkEpoch(id int64, epoch int16) error {
	if epoch < p.epoch {
		return fmt.Errorf("%w: producer %d sent epoch %d, the log has %d", ErrInvalidProducerEpoch, id, epoch, p.epoch)
	}
	return nil
}

// checkSequence checks that the batch directly follows the producer's last one. A new producer epoch starts at 0.
func (p *producer) checkSequence(h recordbatch.Header) error {
	want := int32(0)
	if h.ProducerEpoch == p.epoch && p.count > 0 {
		want = addSequence(p.batches[p.count-1].lastSequence, 1)
	}
	if h.BaseSequence != want {
		return errOutOfOrder(h, want)
	}
	return nil
}

func errOutOfOrder(h recordbatch.Header, want int32) error {
	return fmt.Errorf("%w: producer %d in epoch %d sent sequence %d, expected %d",
		ErrOutOfOrderSequence, h.ProducerID, h.ProducerEpoch, h.BaseSequence, want)
}

// update records a batch that was appended or replayed at nowMs.
func (ps *producers) update(h recordbatch.Header, nowMs int64) {
	if h.ProducerID < 0 || h.ProducerEpoch < 0 {
		return
	}
	p := ps.byID[h.ProducerID]
	if p == nil {
		ps.evictIfFull()
		p = &producer{epoch: h.ProducerEpoch}
		ps.add(h.ProducerID, p)
	}
	if h.ProducerEpoch != p.epoch {
		p.epoch, p.count = h.ProducerEpoch, 0
	}
	p.lastSeenMs = max(p.lastSeenMs, h.MaxTimestamp, nowMs)
	if h.IsIdempotent() {
		p.remember(sentBatch{h.BaseSequence, lastSequence(h), h.LastOffset(), h.LastOffsetDelta, h.MaxTimestamp})
	}
}

// updateTransaction follows update for a batch for which inTransaction is true. See transactions.apply.
func (ps *producers) updateTransaction(h recordbatch.Header, marker *recordbatch.Marker, nowMs int64) (entry abortEntry, aborted bool) {
	if p := ps.byID[h.ProducerID]; marker != nil {
		if p.marker == nil || p.marker.coordinatorEpoch != marker.CoordinatorEpoch {
			p.marker = &lastMarker{coordinatorEpoch: marker.CoordinatorEpoch, leaderEpoch: NoEpoch}
		}
		p.marker.offset = h.BaseOffset
	}
	return ps.txns.apply(h, marker, nowMs)
}

// evictIfFull evicts the most idle eighth of the producers if the map is full.
// Evicting many at once amortizes the sort.
func (ps *producers) evictIfFull() {
	if len(ps.byID) < ps.limit {
		return
	}
	type idle struct{ seenMs, id int64 }
	all := make([]idle, 0, len(ps.byID))
	for id, p := range ps.byID {
		if !ps.txns.isOpen(id) {
			all = append(all, idle{p.lastSeenMs, id})
		}
	}
	slices.SortFunc(all, func(a, b idle) int {
		return cmp.Or(cmp.Compare(a.seenMs, b.seenMs), cmp.Compare(a.id, b.id))
	})
	for _, one := range all[:min(len(ps.byID)/8+1, len(all))] {
		delete(ps.byID, one.id)
	}
}

// expire removes producers that have been idle for longer than age, unless they have an open transaction. A marker
// counts as activity, so it fences late batches for that long (KAFKA-9144).
func (ps *producers) expire(now time.Time, age time.Duration) {
	oldest := now.Add(-age).UnixMilli()
	for id, p := range ps.byID {
		if p.lastSeenMs < oldest && !ps.txns.isOpen(id) {
			delete(ps.byID, id)
		}
	}
	ps.expireVerifications(now)
}

// addSequence adds to a sequence number; they wrap at the largest int32.
func addSequence(sequence, delta int32) int32 {
	if sequence > math.MaxInt32-delta {
		return delta - (math.MaxInt32 - sequence) - 1
	}
	return sequence + delta
}

// ActiveProducer describes an idempotent producer that the log remembers.
type ActiveProducer struct {
	ID    int64
	Epoch int16
	// LastSequence and LastTimestampMs describe the producer's last batch in this epoch. If it has only markers or
	// offsets, they are -1 and the time of the last one.
	LastSequence    int32
	LastTimestampMs int64
	// CoordinatorEpoch is that of the producer's last marker, or -1.
	CoordinatorEpoch int32
	// TxnFirstOffset is the first offset of the producer's open transaction, or -1.
	TxnFirstOffset int64
}

// ActiveProducers returns the producers that have not expired, sorted by id. It removes the expired ones, which would
// otherwise stay until the next Retain.
func (l *Log) ActiveProducers() []ActiveProducer {
	l.writer.lock()
	l.producers.expire(l.opts.Now(), l.opts.ProducerExpiration)
	list := make([]ActiveProducer, 0, len(l.producers.byID))
	for id, p := range l.producers.byID {
		active := ActiveProducer{ID: id, Epoch: p.epoch, LastSequence: -1, LastTimestampMs: p.lastSeenMs, CoordinatorEpoch: NoEpoch, TxnFirstOffset: NoOffset}
		if p.marker != nil {
			active.CoordinatorEpoch = p.marker.coordinatorEpoch
		}
		if first, open := l.producers.txns.firstOf[id]; open {
			active.TxnFirstOffset = first
		}
		if p.count > 0 {
			last := p.batches[p.count-1]
			active.LastSequence, active.LastTimestampMs = last.lastSequence, last.maxTimestamp
		}
		list = append(list, active)
	}
	l.writer.unlock()
	slices.SortFunc(list, func(a, b ActiveProducer) int { return cmp.Compare(a.ID, b.ID) })
	return list
}
