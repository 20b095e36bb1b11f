package partlog

import (
	"cmp"
	"slices"
)

// ActiveProducer describes an idempotent producer that the log remembers.
type ActiveProducer struct {
	ID    int64
	Epoch int16
	// LastSequence and LastTimestampMs describe the producer's last batch in this epoch. They are -1 if there is no batch.
	LastSequence    int32
	LastTimestampMs int64
}

// ActiveProducers returns the producers that have not expired, sorted by id.
func (l *Log) ActiveProducers() []ActiveProducer {
	l.writer.lock()
	list := make([]ActiveProducer, 0, len(l.producers.byID))
	for id, p := range l.producers.byID {
		active := ActiveProducer{ID: id, Epoch: p.epoch, LastSequence: -1, LastTimestampMs: -1}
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
