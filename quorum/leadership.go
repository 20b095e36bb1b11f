package quorum

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
)

// followLeadership passes leadership changes to the controller loop. Raft's channel can drop values, so it serves only
// as a wake-up, and state and term are read from Raft.
func (m *member) followLeadership() {
	for {
		select {
		case <-m.raft.LeaderCh():
			m.hintLeadership()
		case <-m.rollback.brokerAhead:
			m.recheckRollback()
		case <-m.rollback.expiry():
			m.recheckRollback()
		case <-m.frozen:
			if f := m.machine.fault.Load(); f != nil && m.raft.State() == raft.Leader {
				m.failFrozen(f)
			}
		case <-m.local.ctx.Done():
			return
		}
	}
}

func (m *member) hintLeadership() {
	if m.local.cfg.hint != nil {
		m.local.cfg.hint()
	}
	term, leading := m.raft.CurrentTerm(), m.raft.State() == raft.Leader
	m.local.logger.Info("leadership changed", "leading", leading, "term", term)
	if f := m.machine.fault.Load(); leading && f != nil {
		m.resign(f)
		return
	}
	if leading && m.rollback.isColdStart() {
		m.rollback.awaitBrokerPositions(term)
	}
	if m.rollback.check() || !m.raft.leadsIn(term) {
		leading = false
	}
	m.loop.Leadership(leading, term)
	m.registrar.wake.set()
}

// recheckRollback stops or starts the controller if the evidence has changed.
func (m *member) recheckRollback() {
	if before := m.rollback.reason() != ""; m.rollback.check() != before {
		m.hintLeadership()
	}
}

// resign transfers leadership away from a node with a faulty image. If that fails, the node exits.
func (m *member) resign(f *fault) {
	m.local.logger.Error("this node became leader, but its metadata is faulty; transferring leadership", "error", f)
	if err := m.transfers.transfer(nil); err != nil {
		m.failFrozen(f)
	}
}

// failFrozen stops a leader with a frozen image. A follower keeps running, so that it can be diagnosed.
func (m *member) failFrozen(err error) {
	m.local.fail(exit.Broken("inspect the entry with `skiff log dump DIRECTORY`; the other nodes will elect a leader",
		"this node is the leader but its metadata is frozen: %w", err))
}

// controllerVerified is like raftNode.leaderVerified, but returns zero unless the image has this term's claim. Only
// then does it contain everything that earlier controllers acknowledged.
func (m *member) controllerVerified() time.Time {
	verified, img := m.raft.leaderVerified(), m.machine.image.Load()
	if !m.raft.leadsIn(uint64(img.ControllerEpoch()-img.EpochBase())) || m.rollback.reason() != "" {
		return time.Time{}
	}
	return verified
}
