package replica

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// effectiveMinISR returns the ISR size that acks=all needs. It must never be lower than the controller's, which keeps
// replicas in the ELR while the ISR is smaller.
func (l *leader) effectiveMinISR(v view) int {
	return (&fsm.Partition{Replicas: l.replicas, Adding: l.adding}).RequiredISR(v.minISR)
}

// underMinISR reports whether the committed ISR is too small for acks=all.
func (l *leader) underMinISR(v view) bool { return len(l.isr.committed) < l.effectiveMinISR(v) }

// advance raises the high watermark to the smallest log end offset in the maximal ISR (I12, I15), and reports whether
// it moved. See Kafka's Partition.maybeIncrementLeaderHW.
//
// In a durable partition, the leader counts with its flushed offset, and followers fetch only at theirs.
//
// It also waits for an eligible follower outside the ISR that was recently caught up. Such a follower must reach the
// high watermark to join, and under steady writes it would otherwise always be one fetch behind.
//
// The high watermark stops while the ISR is below min.insync.replicas. A replica that leaves such an ISR therefore
// keeps all committed records, and remains eligible as a leader (KIP-966).
//
// The normal case, with ISR [1 2 3] and the log end offsets as the leader has recorded them:
//
//	event                    end of 1   of 2   of 3   high watermark
//	leader 1 appends         11         10     10     10
//	2 and 3 get the record   11         10     10     10
//	2 fetches at 11          11         11     10     10
//	3 fetches at 11          11         11     11     11: the producer gets its response
//
// The followers learn the new value only from a later response, so their high watermark lags. An ISR member that has
// not fetched in this epoch counts as -1 and holds the high watermark where it is.
func (l *leader) advance(v view) bool {
	if l.underMinISR(v) {
		return false
	}
	high := min(l.end, l.counted)
	maximal := l.isr.maximal()
	for id, p := range l.followers {
		if p.end >= high {
			continue
		}
		if slices.Contains(maximal, id) || (p.withinLag(l.end, v) && l.eligible(id, v)) {
			high = p.end
		}
	}
	if high <= l.high {
		return false
	}
	l.high = high
	return true
}

// setLocalEnd records the leader's log end offset.
func (l *leader) setLocalEnd(end int64) { l.end = end }
