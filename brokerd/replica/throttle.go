package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// throttleDebtMax limits the delay after one large transfer. Kafka measures the rate over a similar window
// (replication.quota.window.num).
const throttleDebtMax = 10 * time.Second

// throttle limits the replication rate of the replicas that an operator has listed, usually during a reassignment
// (KIP-73). The size of a response is not known in advance, so a large transfer delays the next one instead of being
// split.
//
// For example, at 1 MB/s an idle throttle lets a response of 3 MB through. The burst covers one second of that, so
// the next transfer waits for two.
type throttle struct {
	mu sync.Mutex
	// mu guards the following. rate is in bytes per second.
	rate int64
	// next is when the next transfer may start. It can be up to one second in the past, which allows a burst.
	next time.Time
}

func (t *throttle) set(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate = rate
}

// delay returns how long the next transfer must wait. Zero or less means that it may start now.
func (t *throttle) delay(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next.Sub(now)
}

// record accounts for a completed transfer.
func (t *throttle) record(bytes int, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if earliest := now.Add(-time.Second); t.next.Before(earliest) {
		t.next = earliest
	}
	cost := throttleDebtMax
	if seconds := float64(bytes) / float64(max(t.rate, 1)); seconds < throttleDebtMax.Seconds() {
		cost = time.Duration(seconds * float64(time.Second))
	}
	t.next = t.next.Add(cost)
	if latest := now.Add(throttleDebtMax); t.next.After(latest) {
		t.next = latest
	}
}

// readThrottles loads this broker's leader and follower rates from the dynamic configs.
func (m *Manager) readThrottles(img *fsm.Image) {
	static := m.cfg.Static.On(m.cfg.NodeID)
	m.sending.set(topicconfig.ServerNumber(img, static, topicconfig.LeaderThrottledRate))
	m.receiving.set(topicconfig.ServerNumber(img, static, topicconfig.FollowerThrottledRate))
}

// throttledFor reports whether leader.replication.throttled.rate applies to a follower's fetch. ISR members are never
// throttled, because that would delay producers and could push them out of the ISR.
func (p *Partition) throttledFor(follower int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader != nil && p.settings.LeaderThrottled.Has(p.id.Partition, p.leader.self) && !p.leader.isr.has(follower)
}

// throttledHere reports whether follower.replication.throttled.rate applies to the local replica.
func (m *Manager) throttledHere(p *Partition) bool {
	p.mu.Lock()
	named := p.settings.FollowerThrottled.Has(p.id.Partition, m.cfg.NodeID)
	p.mu.Unlock()
	if !named {
		return false
	}
	registered, ok := m.image.Load().Partition(p.id)
	return ok && !slices.Contains(registered.ISR, m.cfg.NodeID)
}
