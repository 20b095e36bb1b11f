package replica

import (
	"context"
	"time"
)

// strayInterval is how often old strays are looked for. A new stray and a confirmation are reasons to look at once: space may be low.
const strayInterval = 10 * time.Minute

// runMaintenance does what no request does: it shrinks ISRs, writes high watermarks, deletes old segments and strays.
func (m *Manager) runMaintenance(ctx context.Context) {
	lag := time.NewTicker(m.cfg.LagMax / 2) // Kafka's period for the same check
	defer lag.Stop()
	checkpoint := time.NewTicker(m.cfg.CheckpointInterval)
	defer checkpoint.Stop()
	retain := time.NewTicker(m.cfg.RetentionInterval)
	defer retain.Stop()
	purge := time.NewTicker(strayInterval)
	defer purge.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-lag.C:
			m.shrinkAll()
		case <-checkpoint.C:
			m.logIfError("high watermarks were not written", m.checkpoint())
		case now := <-retain.C:
			m.retainAll(now)
		case <-purge.C:
			m.purge()
		case <-m.purgeWake:
			m.purge()
		}
	}
}

// purge removes old strays, and those that there is no space for.
func (m *Manager) purge() {
	before := m.generation(0)
	m.logIfError("strays were not purged", m.purgeStrays(time.Now()))
	if m.generation(0) != before {
		m.cfg.InventoryChanged()
	}
}

// purgeSoon wakes the housekeeper to look at the strays.
func (m *Manager) purgeSoon() {
	select {
	case m.purgeWake <- struct{}{}:
	default:
	}
}

func (m *Manager) logIfError(what string, err error) {
	if err != nil {
		m.logger.Error(what, "error", err)
	}
}

func (m *Manager) shrinkAll() {
	for _, p := range m.openPartitions() {
		if proposal, ok := p.shrink(); ok {
			m.logger.Info("followers are late: asking for a smaller ISR", "partition", p.name(), "members", len(proposal.isr))
			m.proposer.propose(p, proposal)
		}
	}
}

func (m *Manager) retainAll(now time.Time) {
	for _, p := range m.openPartitions() {
		img := m.image.Load()
		trusted := img != nil && img.Confirmed() && m.cfg.Trusted()
		m.logIfError("old segments were not deleted", p.retain(now, trusted))
	}
}
