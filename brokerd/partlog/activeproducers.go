package partlog

import (
	"cmp"
	"slices"
)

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
