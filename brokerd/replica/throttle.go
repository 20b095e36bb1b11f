package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// throttleDebtMax bounds how long a throttled replica waits after a copy that was larger than the rate allows. Kafka measures the
// rate over about as long (replication.quota.window.num).
const throttleDebtMax = 10 * time.Second

// throttle bounds how many bytes a second are copied of the partitions that an operator named, usually because they are being moved
// (KIP-73). A copy is not cut: after a large one the next waits for longer.
type throttle struct {
	mu sync.Mutex
	// mu guards the following. rate is in bytes a second.
	rate int64
	// next is when the next copy may begin. It lies up to a second in the past, so that a second's worth may be copied at once.
	next time.Time
}

func (t *throttle) set(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate = rate
}

// delay returns how long the next copy has to wait, at most 0 if it may begin now.
func (t *throttle) delay(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next.Sub(now)
}

// record counts bytes that were copied.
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

// readThrottles reads the rates of this broker.
func (m *Manager) readThrottles(img *fsm.Image) {
	static := m.cfg.Static.On(m.cfg.NodeID)
	m.sending.set(topicconfig.ServerNumber(img, static, topicconfig.LeaderThrottledRate))
	m.receiving.set(topicconfig.ServerNumber(img, static, topicconfig.FollowerThrottledRate))
}

// throttledFor reports whether what a broker fetches of a partition that we lead counts for the leader's rate. Replicas in the ISR are
// never throttled: they would leave it.
func (p *Partition) throttledFor(follower int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader != nil && p.settings.LeaderThrottled.Has(p.id.Partition, p.leader.self) && !p.leader.isr.has(follower)
}

// throttledHere reports whether what we copy of a partition counts for the follower's rate.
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
