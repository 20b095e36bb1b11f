package partlog

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// verificationAge is how long an unused verification entry is kept. It exceeds the two minutes for which clients retry
// a batch by default.
const verificationAge = 10 * time.Minute

// TxnWrite describes the batch that a producer is about to append in a transaction.
type TxnWrite struct {
	ProducerID    int64
	ProducerEpoch int16
	// BaseSequence is recordbatch.NoSequence for the offsets that the group coordinator writes.
	BaseSequence int32
	// TV2 is true if the request uses transaction.version 2 (KIP-890).
	TV2 bool
}

// Verification allows a batch to open a transaction (I27, KIP-890). The zero value allows nothing.
//
// The leader asks the transaction coordinator whether the partition belongs to the producer's transaction. The
// transaction can end while the answer is under way, and the batch would then open one that never ends. So the log
// creates an entry before the question, and a marker removes it:
//
//	BeginVerification   ask the coordinator   Confirmed   Append
//	|<---------- a marker here makes Append fail ---------->|
type Verification struct {
	entry            *verificationEntry
	producerEpoch    int16
	confirmed        bool
	coordinatorEpoch int32
}

// Needed reports whether the caller must ask the coordinator. It is false if the transaction was open in this log.
func (v Verification) Needed() bool { return v.entry != nil }

// Confirmed returns v with the confirmation of the coordinator in the given epoch.
func (v Verification) Confirmed(coordinatorEpoch int32) Verification {
	v.confirmed, v.coordinatorEpoch = true, coordinatorEpoch
	return v
}

// verificationEntry is shared by all verifications of a producer since its last marker, like Kafka's
// VerificationStateEntry. Log.writer guards it.
//
// It is made from requests that the coordinator has not confirmed yet, and any client can name any producer. So a
// request never replaces it. Otherwise a client of one group could keep other producers from committing their offsets.
type verificationEntry struct {
	// epoch is the highest producer epoch among the verifications. tv2 and lowestSequence belong to it.
	epoch int16
	tv2   bool
	// lowestSequence is the lowest base sequence that was waiting for a verification.
	lowestSequence int32
	usedMs         int64
}

// BeginVerification prepares the append of a transactional batch on the leader; see Verification. The errors are
// ErrInvalidProducerEpoch, ErrClosed and ErrStorage.
func (l *Log) BeginVerification(w TxnWrite) (Verification, error) {
	l.writer.lock()
	defer l.writer.unlock()
	if err := l.writable(); err != nil {
		return Verification{}, err
	}
	ps := l.producers
	if p := ps.byID[w.ProducerID]; p != nil {
		if err := p.checkEpoch(w.ProducerID, w.ProducerEpoch); err != nil {
			return Verification{}, err
		}
		if w.ProducerEpoch == p.epoch && ps.txns.isOpen(w.ProducerID) {
			return Verification{}, nil
		}
	}
	return Verification{entry: ps.verificationEntry(w, l.opts.Now().UnixMilli()), producerEpoch: w.ProducerEpoch}, nil
}

// verificationEntry returns the entry for w, and creates it if necessary.
func (ps *producers) verificationEntry(w TxnWrite, nowMs int64) *verificationEntry {
	e := ps.verifying[w.ProducerID]
	if e == nil {
		if ps.verifying == nil || len(ps.verifying) >= ps.limit {
			ps.verifying = map[int64]*verificationEntry{} // the appends of the dropped entries verify again
		}
		e = &verificationEntry{epoch: w.ProducerEpoch, lowestSequence: w.BaseSequence}
		ps.verifying[w.ProducerID] = e
	}
	if w.ProducerEpoch > e.epoch {
		e.epoch, e.lowestSequence = w.ProducerEpoch, w.BaseSequence
	}
	if w.ProducerEpoch == e.epoch {
		e.tv2, e.lowestSequence = w.TV2, min(e.lowestSequence, w.BaseSequence)
	}
	e.usedMs = nowMs
	return e
}

// checkTransaction checks that a batch fits the state of its producer's transaction. p is nil for an unknown producer.
func (ps *producers) checkTransaction(p *producer, h recordbatch.Header, v Verification) error {
	open := ps.txns.isOpen(h.ProducerID)
	switch {
	case !h.IsTransactional() && open:
		return fmt.Errorf("%w: producer %d sent a batch outside its open transaction", ErrInvalidTxnState, h.ProducerID)
	case !h.IsTransactional(), open && h.ProducerEpoch == p.epoch:
		return nil
	case !v.confirmed || v.entry == nil || v.entry != ps.verifying[h.ProducerID] || v.producerEpoch != h.ProducerEpoch:
		return fmt.Errorf("%w: producer %d in epoch %d", ErrUnverified, h.ProducerID, h.ProducerEpoch)
	case p != nil && p.marker != nil && v.coordinatorEpoch < p.marker.coordinatorEpoch:
		return fmt.Errorf("%w: producer %d was verified in coordinator epoch %d, the log has %d",
			ErrStaleVerification, h.ProducerID, v.coordinatorEpoch, p.marker.coordinatorEpoch)
	case p == nil && h.IsIdempotent():
		return v.entry.checkFirstSequence(h)
	}
	return nil
}

// checkFirstSequence checks the first batch of a producer that the log does not know. With TV2 each transaction has a
// new epoch, and so starts at 0. With TV1 the batch must not overtake one whose verification failed, because the client
// is about to retry that one (KAFKA-14920).
func (e *verificationEntry) checkFirstSequence(h recordbatch.Header) error {
	want := max(e.lowestSequence, 0)
	if e.tv2 {
		want = 0
	}
	if h.BaseSequence > want {
		return errOutOfOrder(h, want)
	}
	return nil
}

// expireVerifications removes the entries that were last used before verificationAge.
func (ps *producers) expireVerifications(now time.Time) {
	for id, e := range ps.verifying {
		if e.usedMs < now.Add(-verificationAge).UnixMilli() {
			delete(ps.verifying, id)
		}
	}
}
