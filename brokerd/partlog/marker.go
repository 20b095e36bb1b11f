package partlog

import (
	"fmt"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// MarkerSource says who sent a marker, and for which transaction.
type MarkerSource struct {
	// Operator is true if a person ends a hanging transaction. The other fields and the marker's coordinator epoch are
	// then ignored.
	Operator bool
	// PrepareOffset is the offset of the transaction's Prepare record in __transaction_state.
	PrepareOffset int64
	// TV2 is true if that record raised the producer epoch (KIP-890).
	TV2 bool
}

// lastMarker describes the newest marker of a producer.
type lastMarker struct {
	offset           int64
	coordinatorEpoch int32
	// prepareOffset is that of the coordinator's last marker in leaderEpoch, which is NoEpoch if this replica did not
	// append one as the leader. It is valid only in that leader epoch: afterwards the marker may have been truncated,
	// and a repeat must be written. Neither field is stored.
	leaderEpoch   int32
	prepareOffset int64
}

// AppendMarker ends a transaction on the leader (I28). It also writes a coordinator's marker if no transaction is open,
// because the marker fences the producer's late batches (KAFKA-19999).
//
// If the coordinator repeats a marker, AppendMarker writes nothing. It returns the offset of the original and sets
// Duplicate.
//
// The errors are ErrCoordinatorFenced, ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrLeaderEpoch, ErrNoSpace,
// ErrClosed and ErrStorage.
func (l *Log) AppendMarker(m recordbatch.Marker, leaderEpoch int32, from MarkerSource) (AppendInfo, error) {
	l.writer.lock()
	defer l.writer.unlock()
	if err := l.checkLeaderEpoch(leaderEpoch); err != nil {
		return AppendInfo{}, err
	}
	ps := l.producers
	var repeat bool
	var err error
	if from.Operator {
		m.CoordinatorEpoch, err = ps.checkOperatorMarker(m)
	} else {
		repeat, err = ps.checkMarker(m, leaderEpoch, from)
	}
	if err != nil {
		return AppendInfo{}, err
	}
	if repeat {
		offset := ps.byID[m.ProducerID].marker.offset
		return AppendInfo{BaseOffset: offset, LastOffset: offset, MaxTimestamp: noTimestamp, LogStartOffset: l.StartOffset(), Duplicate: true}, nil
	}
	info, err := l.writeAsLeader(m.Batch(l.opts.Now().UnixMilli()), leaderEpoch)
	if err != nil {
		return AppendInfo{}, err
	}
	if last := ps.byID[m.ProducerID].marker; !from.Operator {
		last.leaderEpoch, last.prepareOffset = leaderEpoch, from.PrepareOffset
	}
	// With TV2, the next transaction has the marker's epoch, and its verification may have begun already.
	if e := ps.verifying[m.ProducerID]; e != nil && (from.Operator || !from.TV2 || e.epoch != m.ProducerEpoch) {
		delete(ps.verifying, m.ProducerID)
	}
	return info, nil
}

// checkMarker checks a coordinator's marker, and reports whether it repeats one that the log has.
//
// With TV1 all transactions of a producer have the same epoch. Only the Prepare offset shows that a late marker belongs
// to an earlier transaction than the open one.
func (ps *producers) checkMarker(m recordbatch.Marker, leaderEpoch int32, from MarkerSource) (repeat bool, err error) {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return false, fmt.Errorf("%w: marker for producer %d in epoch %d, expected no negative number", ErrInvalidProducerEpoch, m.ProducerID, m.ProducerEpoch)
	}
	p := ps.byID[m.ProducerID]
	if p == nil {
		return false, nil
	}
	last := p.marker
	if last != nil && m.CoordinatorEpoch < last.coordinatorEpoch {
		return false, fmt.Errorf("%w: marker for producer %d from coordinator epoch %d, the log has %d",
			ErrCoordinatorFenced, m.ProducerID, m.CoordinatorEpoch, last.coordinatorEpoch)
	}
	if err := p.checkEpoch(m.ProducerID, m.ProducerEpoch); err != nil {
		return false, err
	}
	if last != nil && last.leaderEpoch == leaderEpoch && m.CoordinatorEpoch == last.coordinatorEpoch && from.PrepareOffset <= last.prepareOffset {
		return true, nil
	}
	if from.TV2 && m.ProducerEpoch == p.epoch && ps.txns.isOpen(m.ProducerID) {
		return false, fmt.Errorf("%w: the marker for producer %d belongs to the transaction before epoch %d", ErrInvalidProducerEpoch, m.ProducerID, p.epoch)
	}
	return false, nil
}

// checkOperatorMarker checks an operator's marker, and returns the coordinator epoch to write. It is the log's own,
// because a higher one would fence the real coordinator.
func (ps *producers) checkOperatorMarker(m recordbatch.Marker) (coordinatorEpoch int32, err error) {
	p := ps.byID[m.ProducerID]
	switch {
	case !ps.txns.isOpen(m.ProducerID):
		return 0, fmt.Errorf("%w: producer %d has no open transaction in this partition", ErrInvalidTxnState, m.ProducerID)
	case m.ProducerEpoch != p.epoch:
		return 0, fmt.Errorf("%w: marker for producer %d in epoch %d, the open transaction has epoch %d", ErrInvalidProducerEpoch, m.ProducerID, m.ProducerEpoch, p.epoch)
	case p.marker == nil:
		return 0, nil
	}
	return p.marker.coordinatorEpoch, nil
}
