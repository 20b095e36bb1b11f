package state

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// modelPartition has the rules of a partition leader for verifications and markers.
type modelPartition struct {
	partition
	producers map[int64]*producerInPartition
}

type producerInPartition struct {
	epoch int16
	// open holds the writes that the next marker ends.
	open []*modelWrite
	// markers counts the markers. The other fields describe the last one.
	markers          int
	coordinatorEpoch int32
	prepareOffset    int64
}

// modelTransaction is a transaction as its client sees it.
type modelTransaction struct {
	producer producer
	writes   []*modelWrite
	// ending is set once the client has sent EndTxn, and confirmed once that has succeeded.
	ending, commit, confirmed bool
}

// modelWrite is a batch in a partition. marker is nil until a marker ends it.
type modelWrite struct {
	txn    *modelTransaction
	marker *Decision
}

func (p *modelPartition) producer(id int64) *producerInPartition {
	if p.producers[id] == nil {
		p.producers[id] = &producerInPartition{}
	}
	return p.producers[id]
}

// sendMarkers calls done when every partition has its marker. A coordinator that has been replaced may never finish.
func (m *model) sendMarkers(job *MarkersJob, done func()) {
	if job.PrepareOffset >= int64(len(m.statuses)) {
		m.failf("I26: markers are sent for offset %d, which is not committed", job.PrepareOffset)
		return
	}
	st := m.statuses[job.PrepareOffset]
	if !st.phase.prepared() || job.Commit != (st.phase == prepareCommit) ||
		st.current() != (producer{job.ProducerID, job.ProducerEpoch}) {
		m.failf("I26: markers %+v are sent for the record %+v", job.Decision, st)
	}
	if job.TimedOut {
		m.seen["timeout"]++
	}
	left := len(job.Partitions)
	for _, id := range job.Partitions {
		m.send(func() {
			if m.mark(id, &job.Decision) {
				if left--; left == 0 {
					done()
				}
			}
		})
	}
}

// mark reports whether the partition is done with a marker.
func (m *model) mark(id fsm.PartitionID, d *Decision) bool {
	i := slices.IndexFunc(m.partitions, func(p *modelPartition) bool { return p.id == id })
	p := m.partitions[i].producer(d.ProducerID)
	m.tracef("partition %d receives the marker %+v", i, *d)
	switch {
	case d.CoordinatorEpoch < p.coordinatorEpoch:
		m.seen["stale marker"]++
		return false
	case d.ProducerEpoch < p.epoch, d.TV2 && d.ProducerEpoch == p.epoch && len(p.open) > 0,
		d.CoordinatorEpoch == p.coordinatorEpoch && d.PrepareOffset <= p.prepareOffset:
		return true
	}
	for _, w := range p.open {
		w.marker = d
		m.checkTransaction(w.txn, false)
	}
	p.epoch, p.coordinatorEpoch, p.prepareOffset, p.open = d.ProducerEpoch, d.CoordinatorEpoch, d.PrepareOffset, nil
	p.markers++
	return true
}

// checkOpenTransactions checks I27.
func (m *model) checkOpenTransactions() {
	st := m.stored()
	for i, partition := range m.partitions {
		for id, p := range partition.producers {
			if len(p.open) > 0 && (id != st.producerID || !st.has(partition.partition)) {
				m.failf("I27: producer %d has an open transaction in partition %d, but the coordinator has %+v", id, i, st)
			}
		}
	}
}

// checkTransaction checks I28. If final is set, every write must have its marker.
func (m *model) checkTransaction(txn *modelTransaction, final bool) {
	for _, w := range txn.writes {
		first := txn.writes[0].marker
		switch {
		case w.marker == nil && final:
			m.failf("I27: a transaction of %s hangs", txn.producer)
		case w.marker == nil:
		case w.marker.Commit && (!txn.ending || !txn.commit):
			m.failf("I28: a transaction of %s commits, although its client has not asked for that", txn.producer)
		case first != nil && first.PrepareOffset != w.marker.PrepareOffset:
			m.failf("I28: a transaction of %s is torn between offsets %d and %d",
				txn.producer, first.PrepareOffset, w.marker.PrepareOffset)
		case txn.confirmed && w.marker.Commit != txn.commit:
			m.failf("I28: a transaction of %s has the outcome that its client was not given", txn.producer)
		case w.marker.Commit:
			for _, f := range m.fences {
				if txn.producer.before(f.producer) && w.marker.PrepareOffset >= int64(f.records) {
					m.failf("I28: %s commits after InitProducerId has returned %s", txn.producer, f.producer)
				}
			}
		}
	}
}
