package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// signal wakes a goroutine. Its capacity is 1, so repeated signals coalesce.
type signal chan struct{}

// set never blocks.
func (s signal) set() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// followLeadership passes leadership changes to the controller loop. Raft's channel can drop values, so it serves only
// as a wake-up, and state and term are read from Raft.
func (m *member) followLeadership() {
	for {
		select {
		case <-m.raft.LeaderCh():
			m.hintLeadership()
		case <-m.brokerAhead:
			m.recheckRollback()
		case <-m.rollbackExpiry():
			m.recheckRollback()
		case <-m.frozen:
			if f := m.machine.fault.Load(); f != nil && m.raft.State() == raft.Leader {
				m.failFrozen(f)
			}
		case <-m.ctx.Done():
			return
		}
	}
}

func (m *member) hintLeadership() {
	if m.cfg.hint != nil {
		m.cfg.hint()
	}
	term, leading := m.raft.CurrentTerm(), m.raft.State() == raft.Leader
	m.logger.Info("leadership changed", "leading", leading, "term", term)
	if f := m.machine.fault.Load(); leading && f != nil {
		m.resign(f)
		return
	}
	if leading && m.isColdStart() {
		m.awaitBrokerPositions(term)
	}
	if m.checkRollback() || !m.leadsIn(term) {
		leading = false
	}
	m.loop.Leadership(leading, term)
	m.registrar.wake.set()
}

// resign transfers leadership away from a node with a faulty image. If that fails, the node exits.
func (m *member) resign(f *fault) {
	m.logger.Error("this node became leader, but its metadata is faulty; transferring leadership", "error", f)
	if err := m.transfer(nil); err != nil {
		m.failFrozen(f)
	}
}

// verifyLeader returns nil if a majority of the voters was still in term at some moment after the call. This node must
// have been the leader of term. See [active.Config.VerifyLeader].
func (m *member) verifyLeader(ctx context.Context, term uint64) error {
	if !m.leadsIn(term) {
		return raft.ErrNotLeader
	}
	voters := m.voters()
	return m.awaitFollowers(ctx, term, func(followers transport.Followers) bool {
		votes := 0
		for _, p := range voters {
			if _, ok := followers[p.ServerID()]; ok || p == m.self {
				votes++
			}
		}
		return votes > len(voters)/2
	})
}

// leaderVerified returns the latest time at which no later leader can have existed, or zero. A majority of the voters
// has accepted requests of this term that were sent at that time or later.
func (m *member) leaderVerified() time.Time {
	now, term := time.Now(), m.raft.CurrentTerm()
	voters := m.voters()
	if !m.leadsIn(term) || len(voters) == 0 {
		return time.Time{}
	}
	sent := make([]time.Time, len(voters))
	for i, p := range voters {
		if sent[i] = now; p != m.self {
			sent[i] = m.network.LastAccepted(p.ServerID(), term)
		}
	}
	slices.SortFunc(sent, time.Time.Compare)
	return sent[(len(sent)-1)/2]
}

// controllerVerified is like leaderVerified, but returns zero unless the image has this term's claim. Only then does it
// contain everything that earlier controllers acknowledged.
func (m *member) controllerVerified() time.Time {
	verified, img := m.leaderVerified(), m.machine.image.Load()
	if !m.leadsIn(uint64(img.ControllerEpoch()-img.EpochBase())) || m.rolledBack.Load() != nil {
		return time.Time{}
	}
	return verified
}

// leadsIn reports whether the local Raft state is that of the leader of term.
func (m *member) leadsIn(term uint64) bool {
	return m.raft.State() == raft.Leader && m.raft.CurrentTerm() == term
}

// replicatesTo implements [transport.Replicating].
func (m *member) replicatesTo(id raft.ServerID, term uint64) bool {
	return m.leadsIn(term) && slices.ContainsFunc(m.servers(), func(s raft.Server) bool { return s.ID == id })
}

// servers returns the members in Raft's latest configuration.
func (m *member) servers() []raft.Server {
	future := m.raft.GetConfiguration() // does not block
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// leader returns the Raft leader, if one is known.
func (m *member) leader() (transport.PeerID, bool) {
	_, id := m.raft.LeaderWithID()
	peer, err := transport.ParsePeerID(string(id))
	return peer, err == nil
}

// leaderContactAge returns the time since the leader's last message. It is 0 on the leader and negative if there was no
// message.
func (m *member) leaderContactAge() time.Duration {
	if m.raft.State() == raft.Leader {
		return 0
	}
	last := m.raft.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// leaderAddress returns the Raft leader's address, or "" if it is unknown.
func (m *member) leaderAddress() string {
	peer, ok := m.leader()
	if !ok {
		return ""
	}
	return m.publicAddress(peer)
}

// otherServers returns all members except this node.
func (m *member) otherServers() []transport.PeerID {
	var others []transport.PeerID
	for _, s := range m.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && p != m.self {
			others = append(others, p)
		}
	}
	return others
}

// voters returns the voters in Raft's latest configuration.
func (m *member) voters() []transport.PeerID {
	var out []transport.PeerID
	for _, s := range m.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && s.Suffrage == raft.Voter {
			out = append(out, p)
		}
	}
	return out
}
