package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// A leader is isolated if, for a session timeout, it has heard neither from the controller nor from any replica that
// could replace it. The controller may have elected one of them, so the leader refuses clients instead of returning
// old offsets (docs/internals/design/elections.md#isolation).

// isolationCheckInterval is how often waiting requests and the broker's readiness are checked. New requests do not
// wait for it.
const isolationCheckInterval = 250 * time.Millisecond

// hungWriteAfter is how long a write may take before lockUnlessHung gives up. A busy disk can need more than a session
// timeout.
const hungWriteAfter = 9 * time.Second

// Heartbeat describes a heartbeat that the controller has responded to.
type Heartbeat struct {
	// Sent is when the broker sent it. The session cannot expire before Sent plus SessionTimeout.
	Sent           time.Time
	SessionTimeout time.Duration
	// Fenced and MetadataOffset are from the response.
	Fenced         bool
	MetadataOffset int64
}

// lease is the period in which the controller does not replace this broker for being silent.
type lease struct {
	expires time.Time
	timeout time.Duration
	// offset is the metadata offset that the broker must apply first. The metadata before it may still name this broker
	// as the leader of partitions that it lost while it was fenced.
	offset int64
}

// contacts records when the controller and the followers were last heard. From that it decides whether this broker may
// still serve the partitions that it leads.
type contacts struct {
	self         int32
	fetchWaitMax time.Duration
	images       *images
	partitions   *partitionSet
	logger       hclog.Logger

	// lease is nil before the first heartbeat.
	lease atomic.Pointer[lease]
	// isolatedLeaders is the count of the last check, and all is true if no other leader had a successor.
	isolatedLeaders atomic.Int64
	all             atomic.Bool
	// outdatedUntil is the argument of MarkOutdated, or 0.
	outdatedUntil atomic.Int64

	// mu guards followers. It is acquired while Partition.mu is held.
	mu        sync.Mutex
	followers map[int32]time.Time
}

// RenewLease records a successful heartbeat. Call it from one goroutine.
func (m *Manager) RenewLease(h Heartbeat) { m.contacts.renew(h) }

func (c *contacts) renew(h Heartbeat) {
	next := &lease{expires: h.Sent.Add(h.SessionTimeout), timeout: h.SessionTimeout, offset: h.MetadataOffset}
	if last := c.lease.Load(); last != nil && !h.Fenced && time.Now().Before(last.expires) {
		next.offset = last.offset
	}
	c.lease.Store(next)
}

// leaseValid reports whether the controller has recently confirmed this broker's view of its leaderships.
func (c *contacts) leaseValid() bool {
	l := c.lease.Load()
	if l == nil {
		return true
	}
	img := c.images.applied.Load()
	return time.Now().Before(l.expires) && img != nil && img.AppliedOffset() >= l.offset
}

// fetchWait returns how long this broker's fetch may wait at the leader. A fetch proves contact only at the time of the
// previous response, so two waits must fit well into a session. Otherwise idle leaders would be isolated whenever the
// quorum is down.
func (c *contacts) fetchWait() time.Duration {
	if l := c.lease.Load(); l != nil {
		return min(c.fetchWaitMax, l.timeout/4)
	}
	return c.fetchWaitMax
}

// heard records that a follower still followed this broker at the given time.
func (c *contacts) heard(follower int32, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.followers == nil {
		c.followers = map[int32]time.Time{}
	}
	c.followers[follower] = later(c.followers[follower], at)
}

// forget records that a follower has disconnected. Followers do that as soon as they see that their leader is fenced.
func (c *contacts) forget(follower int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.followers, follower)
}

// heardAny reports whether one of the followers was heard within the session timeout. There must be a lease.
func (c *contacts) heardAny(followers []int32) bool {
	since := time.Now().Add(-c.lease.Load().timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(followers, func(id int32) bool { return c.followers[id].After(since) })
}

// successors returns the replicas that the controller could elect instead of this broker: the other members of the
// maximal ISR, and the unfenced members of the ELR. p.mu must be held.
func (c *contacts) successors(p *Partition) []int32 {
	if p.leader == nil {
		return nil
	}
	ids := slices.DeleteFunc(slices.Clone(p.leader.isr.maximal()), func(id int32) bool { return id == c.self })
	img := c.images.latest.Load()
	registered, _ := img.Partition(p.id)
	for _, id := range registered.ELR {
		if b, ok := img.Broker(id); ok && !b.Fenced {
			ids = append(ids, id)
		}
	}
	return ids
}

// isolated reports whether p is an isolated leader. p.mu must be held.
func (c *contacts) isolated(p *Partition) bool {
	if c.leaseValid() {
		return false
	}
	successors := c.successors(p)
	return len(successors) > 0 && !c.heardAny(successors)
}

// checkContact returns ErrNotLeaderOrFollower if this replica is an isolated leader. mu must be held.
func (p *Partition) checkContact() error {
	if p.isolated == nil || !p.isolated(p) {
		return nil
	}
	return fmt.Errorf("%s: this broker has no contact with the controller or an in-sync follower, and may have been replaced: %w", p.name(), ErrNotLeaderOrFollower)
}

// Isolated reports whether this broker leads a partition, but refuses its clients because it may have been replaced.
func (m *Manager) Isolated(id fsm.PartitionID) bool { return m.contacts.refusesClients(id) }

func (c *contacts) refusesClients(id fsm.PartitionID) bool {
	if c.roleOutdated(id) {
		return true
	}
	if c.leaseValid() {
		return false
	}
	p, err := c.partitions.get(id)
	if err != nil {
		return false
	}
	if !p.lockUnlessHung() {
		return true
	}
	defer p.mu.Unlock()
	return c.isolated(p)
}

// lockUnlessHung acquires p.mu, or returns false once a write to its directory has waited for hungWriteAfter. A hung
// append holds that lock, and also blocks new metadata. So p then counts as isolated.
func (p *Partition) lockUnlessHung() bool {
	for !p.mu.TryLock() {
		if p.dir.writes.Longest() > hungWriteAfter {
			return false
		}
		time.Sleep(time.Millisecond)
	}
	return true
}

// CutOff reports whether this broker is isolated in every partition in which another replica could replace it, and
// leads at least one such partition. An outdated broker is cut off too.
func (m *Manager) CutOff() bool {
	return m.contacts.all.Load() && !m.contacts.leaseValid() || m.Outdated()
}

// watchIsolation calls checkIsolation until ctx is done.
func (c *contacts) watchIsolation(ctx context.Context) {
	for ctx.Err() == nil {
		sleep.For(ctx, isolationCheckInterval)
		isolated, connected := c.checkIsolation()
		c.all.Store(isolated > 0 && connected == 0)
		switch before := c.isolatedLeaders.Swap(isolated); {
		case before == 0 && isolated > 0:
			c.logger.Warn("no contact with the controller or an in-sync follower; refusing clients of these partitions",
				"partitions", isolated,
				"fix", "check this broker's network, and run `skiff doctor`")
		case before > 0 && isolated == 0:
			c.logger.Info("no longer an isolated leader")
		}
	}
}

// checkIsolation wakes the requests that wait on isolated leaders, so that their clients look for the new leader. It
// counts the leaders that have successors. Both counts are 0 while the lease is valid.
func (c *contacts) checkIsolation() (isolated, connected int64) {
	if c.leaseValid() {
		return 0, 0
	}
	for _, p := range c.partitions.all() {
		if !p.lockUnlessHung() {
			isolated++
			continue
		}
		switch successors := c.successors(p); {
		case len(successors) == 0:
		case c.heardAny(successors):
			connected++
		default:
			isolated++
			p.waiters.wakeAll()
		}
		p.mu.Unlock()
	}
	return isolated, connected
}

// MarkOutdated makes the broker refuse the clients of all partitions with several replicas, until it has applied the
// given metadata offset. A hung disk blocks the metadata, so the broker cannot see which leaderships it has lost
// (docs/internals/design/replication.md#unwritable-disks).
func (m *Manager) MarkOutdated(until int64) { m.contacts.outdatedUntil.Store(until) }

// Outdated reports whether the broker has yet to apply the offset of MarkOutdated.
func (m *Manager) Outdated() bool { return m.contacts.outdated() }

func (c *contacts) outdated() bool {
	img := c.images.applied.Load()
	return img != nil && img.AppliedOffset() < c.outdatedUntil.Load()
}

// roleOutdated reports whether a partition may have a leader that this broker cannot see. It takes no lock, because a
// hung append holds the partition's.
func (c *contacts) roleOutdated(id fsm.PartitionID) bool {
	if !c.outdated() {
		return false
	}
	p, _ := c.images.applied.Load().Partition(id)
	return len(p.Replicas) != 1
}

// requested returns the partition that a request names.
func (c *contacts) requested(id fsm.PartitionID) (*Partition, error) {
	if c.roleOutdated(id) {
		return nil, fmt.Errorf("a disk of broker %d hangs, so it cannot follow leader changes: %w",
			c.self, ErrNotLeaderOrFollower)
	}
	return c.partitions.get(id)
}
