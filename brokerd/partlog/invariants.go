package partlog

import (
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
		invariants.Failf(17, "%s: flushed up to offset %d, but reopened at %d without reporting a loss", l.dir, recoveryPoint, l.next)
	}
}
