package replica

import "github.com/skiffmq/skiff/internal/invariants"

// assertLeader checks the leader's state after an attempt to advance the high watermark from oldHigh. Every append and
// every ISR change ends with such an attempt. p.mu must be held.
func (p *Partition) assertLeader(oldHigh int64) {
	l := p.leader
	logEpoch, _ := p.log.LatestEpoch()
	if p.follower != nil || l.leaderEpoch != p.leaderEpoch || logEpoch != p.leaderEpoch {
		invariants.Failf(14, "%s: leading in epoch %d, but the metadata has %d and the log has %d",
			p.name(), l.leaderEpoch, p.leaderEpoch, logEpoch)
	}
	if l.isr.partitionEpoch != p.partitionEpoch {
		invariants.Failf(19, "%s: using the ISR of partition epoch %d in epoch %d",
			p.name(), l.isr.partitionEpoch, p.partitionEpoch)
	}
	p.assertOffsets()
	if l.high < oldHigh {
		invariants.Failf(12, "%s: high watermark fell from %d to %d", p.name(), oldHigh, l.high)
	}
	start, stable := p.log.StartOffset(), p.lastStableOffset()
	if stable < max(start, l.stable) || stable > l.high {
		invariants.Failf(25, "%s: last stable offset %d after %d, with log start offset %d and high watermark %d", p.name(), stable, l.stable, start, l.high)
	}
	l.stable = stable
	// A new leader inherits its high watermark before any follower has fetched, so only an advance can be checked.
	if l.high > oldHigh {
		if flushed := p.log.DurableOffset(); p.durable() && l.high > flushed {
			invariants.Failf(17, "%s: high watermark %d, but the durable log is flushed only up to %d",
				p.name(), l.high, flushed)
		}
		p.assertReplicatedTo(12, l.isr.committed)
		p.assertReplicatedTo(15, l.isr.proposed)
	}
}

// assertReplicatedTo checks that the given followers have fetched up to the high watermark. p.mu must be held.
func (p *Partition) assertReplicatedTo(invariant int, brokers []int32) {
	for _, id := range brokers {
		if f, ok := p.leader.followers[id]; ok && f.end < p.leader.high {
			invariants.Failf(invariant, "%s: high watermark %d, but the log of broker %d ends at %d",
				p.name(), p.leader.high, id, f.end)
		}
	}
}

// assertOffsets checks that the high watermark is inside the log. p.mu must be held.
func (p *Partition) assertOffsets() {
	if start, high, end := p.log.StartOffset(), p.highWatermark(), p.log.EndOffset(); high < start || high > end {
		invariants.Failf(16, "%s: high watermark %d is outside the log from %d to %d", p.name(), high, start, end)
	}
}

// assertAcknowledged checks an acks=all append that is about to be acknowledged. p.mu must be held.
func (p *Partition) assertAcknowledged(a Appended) {
	l := p.leader
	if a.LastOffset >= l.high || len(l.isr.committed) < l.effectiveMinISR(p.view()) {
		invariants.Failf(13, "%s: offset %d acknowledged with high watermark %d and ISR %v",
			p.name(), a.LastOffset, l.high, l.isr.committed)
	}
}
