package partlog

import (
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/invariants"
)

// assertAppend checks that the batches continue the log. l.writer must be held.
func (l *Log) assertAppend(headers []recordbatch.Header) {
	next := l.next
	last, _ := l.view.Load().epochs.truncateEnd(next).latest()
	epoch := last.epoch
	for _, h := range headers {
		if h.BaseOffset != next {
			invariants.Failf(16, "%s: batch at offset %d, want %d", l.dir, h.BaseOffset, next)
		}
		if h.LeaderEpoch < epoch {
			invariants.Failf(14, "%s: batch of leader epoch %d after epoch %d", l.dir, h.LeaderEpoch, epoch)
		}
		next, epoch = h.NextOffset(), h.LeaderEpoch
	}
}

// assertDeletable checks that retention may delete the n oldest segments. l.disk must be held.
func (l *Log) assertDeletable(n int, policy RetentionPolicy) {
	v := l.view.Load()
	if start := v.segments[n].base; start > max(policy.UpTo, v.start) {
		invariants.Failf(16, "%s: retention deletes up to offset %d, past the high watermark %d", l.dir, start, policy.UpTo)
	}
}

// assertLossReported checks that recovery either kept every flushed record or reported the loss.
func (l *Log) assertLossReported(recoveryPoint int64) {
	if l.next < recoveryPoint && l.recovered.LostTo == NoOffset {
		invariants.Failf(17, "%s: flushed up to offset %d, but reopened at %d without reporting a loss",
			l.dir, recoveryPoint, l.next)
	}
}

// assertAbortsListed checks the list of a read_committed read against the markers in its records. A transaction with a
// batch and its marker in the read must be listed if and only if the marker aborts it.
func (l *Log) assertAbortsListed(info ReadInfo) {
	first := map[int64]int64{} // by producer id, the first batch after the previous marker
	after := map[int64]int64{} // by producer id, the offset after the previous marker
	for batch, err := range recordbatch.Split(info.Records) {
		h, _ := recordbatch.Parse(batch)
		if err != nil || !inTransaction(h) {
			continue
		}
		begun, open := first[h.ProducerID]
		if !open && !h.IsControl() {
			first[h.ProducerID] = h.BaseOffset
		}
		marker := markerOf(h, batch)
		if marker == nil {
			continue
		}
		if open && checkCRC(h, batch) == nil { // a read does not verify checksums
			listed := slices.ContainsFunc(info.Aborted, func(a AbortedTxn) bool {
				return a.ProducerID == h.ProducerID && a.FirstOffset >= after[h.ProducerID] && a.FirstOffset <= begun
			})
			if listed == marker.Commit {
				invariants.Failf(25, "%s: the marker at offset %d has commit=%t, but the aborted transactions are %v",
					l.dir, h.BaseOffset, marker.Commit, info.Aborted)
			}
		}
		delete(first, h.ProducerID)
		after[h.ProducerID] = h.NextOffset()
	}
}
