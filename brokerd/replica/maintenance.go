package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/sleep"
)

// strayInterval is how often expired strays are deleted. A new stray triggers an immediate check, because the disk may
// be full.
const strayInterval = 10 * time.Minute

// reclaimInterval is how often retention runs in a directory that is short of space.
const reclaimInterval = 2 * time.Second

// LagChecks is the number of checks of the followers in each replica.lag.time.max.ms. Kafka has 2. But an idle partition
// drops a lost follower only at the first check after a write, and a transaction writes to several partitions in turn.
const LagChecks = 6

// runMaintenance runs the periodic tasks: shrinking ISRs, checkpointing high watermarks, and deleting expired segments
// and strays.
func (m *Manager) runMaintenance(ctx context.Context) {
	lag := time.NewTicker(m.cfg.LagMax / LagChecks)
	defer lag.Stop()
	checkpoint := time.NewTicker(m.cfg.CheckpointInterval)
	defer checkpoint.Stop()
	retain := time.NewTicker(m.cfg.RetentionInterval)
	defer retain.Stop()
	purge := time.NewTicker(strayInterval)
	defer purge.Stop()
	reclaim := time.NewTicker(reclaimInterval)
	defer reclaim.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-lag.C:
			m.shrinkAll()
		case <-checkpoint.C:
			logIfError(m.logger, "cannot write the high watermark checkpoint", m.checkpoint())
			if len(m.GivenUp()) > 0 {
				m.listGivenUp()
			}
			m.relieveDisks(time.Now())
			if slices.ContainsFunc(m.online(), m.lowOnSpace) {
				m.purge()
			}
		case now := <-retain.C:
			m.retainAll(now)
		case <-reclaim.C:
			if slices.ContainsFunc(m.online(), func(d *directory) bool { return d.space.short() }) {
				m.retainWhere(time.Now(), func(p *Partition) bool { return p.dir.space.short() })
			}
		case <-purge.C:
			m.purge()
		case <-m.purgeWake:
			m.purge()
		}
	}
}

// purge deletes strays, and requests a new inventory report if any were deleted.
func (m *Manager) purge() {
	m.recordLosses()
	defer m.listGivenUp()
	before := m.generation(0)
	logIfError(m.logger, "cannot delete stray replicas", m.purgeStrays(time.Now()))
	if m.generation(0) != before {
		m.cfg.InventoryChanged()
	}
}

// lowOnSpace reports whether d has less than log.stray.free.bytes.min free. Producers can fill that space long before
// strayInterval has passed. If the measurement fails, the next regular purge reports the error.
func (m *Manager) lowOnSpace(d *directory) bool {
	free, err := d.freeBytes()
	return err == nil && free < m.strayFreeBytesMin(d)
}

// strayFreeBytesMin returns the free space below which strays are deleted early. Unless that is turned off, they are
// deleted before producers are refused.
func (m *Manager) strayFreeBytesMin(d *directory) int64 {
	if m.cfg.StrayFreeBytesMin < 0 {
		return m.cfg.StrayFreeBytesMin
	}
	return max(m.cfg.StrayFreeBytesMin, d.space.resumeAt())
}

// purgeSoon makes runMaintenance check the strays now. It does not block.
func (m *Manager) purgeSoon() { signal(m.purgeWake) }

// signal wakes the reader of a channel with one slot. It does not block.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// logIfError only logs. A storage error has already taken its directory offline where it occurred.
func logIfError(logger hclog.Logger, what string, err error) {
	if err != nil {
		logger.Error(what, "error", err)
	}
}

// shrinkAll proposes to remove lagging followers from the ISRs. It needs a timer, because a stopped follower sends no
// request that could trigger the check.
func (m *Manager) shrinkAll() {
	offers := 0
	for p := range sleep.Spread(m.partitions.all()) {
		proposal, ok := p.shrink()
		switch {
		case !ok:
			continue
		case proposal.offersLeadership:
			offers++
		default:
			m.logger.Info("followers are lagging; requesting a smaller ISR", "partition", p.name(), "new_isr_size", len(proposal.isr))
		}
		m.proposer.propose(p, proposal)
	}
	if offers > 0 {
		m.logger.Warn("no in-sync follower fetches; offering the leadership", "partitions", offers,
			"fix", "check this broker's network, and run `skiff doctor`")
	}
}
