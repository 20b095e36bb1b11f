package quorum

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// signal says that there is something to look at; more signals before the look are one. Its capacity is 1.
type signal chan struct{}

// set never blocks.
func (s signal) set() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// followLeadership tells the loop when this node may lead. Raft's channel holds the newest value only and may skip
// some, so it is a hint to look: state and term are read anew.
func (m *member) followLeadership() {
	for {
		select {
		case <-m.raft.LeaderCh():
			m.hintLeadership()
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
	if leading {
		m.digestVersion.Store(int32(m.negotiateDigestVersion()))
	}
	m.loop.Leadership(leading, term)
	m.registrar.wake.set()
}

// resign gives leadership away because the image is not to be trusted; a leader that cannot is of no use.
func (m *member) resign(f *fault) {
	m.logger.Error("this node was elected with an image that is not to be trusted; it hands over", "error", f)
	if err := m.transfer(nil); err != nil {
		m.failFrozen(f)
	}
}

// handOver gives leadership to a peer before the node stops, if it leads and there is one.
func (m *member) handOver() {
	if m.raft.State() != raft.Leader || m.stall.Load() != nil {
		return // there is nothing to give, or no disk to give it with
	}
	switch err := m.transfer(nil); {
	case errors.Is(err, errNoPeer):
	case err != nil:
		m.logger.Warn("leadership was not handed over; the others elect", "error", err)
	default:
		m.logger.Info("leadership was handed over")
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

// leadsIn reports whether the local Raft state is that of the leader of term.
func (m *member) leadsIn(term uint64) bool {
	return m.raft.State() == raft.Leader && m.raft.CurrentTerm() == term
}

// replicatesTo implements [transport.Replicating].
func (m *member) replicatesTo(id raft.ServerID, term uint64) bool {
	return m.leadsIn(term) && slices.ContainsFunc(m.servers(), func(s raft.Server) bool { return s.ID == id })
}

// voterIDs returns the node ids of the voters.
func (m *member) voterIDs() []int32 {
	var ids []int32
	for _, p := range m.voters() {
		ids = append(ids, p.NodeID)
	}
	return ids
}

// servers are the members of the latest configuration.
func (m *member) servers() []raft.Server {
	future := m.raft.GetConfiguration() // answered from a copy, at once
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// leader is who Raft believes to lead.
func (m *member) leader() (transport.PeerID, bool) {
	_, id := m.raft.LeaderWithID()
	peer, err := transport.ParsePeerID(string(id))
	return peer, err == nil
}

// leaderContactAge is how long ago the leader was heard: 0 on the leader, negative if never.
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

// leaderAddress is where the leader, who is or soon will be the active controller, is reached; empty if unknown.
func (m *member) leaderAddress() string {
	peer, ok := m.leader()
	if !ok {
		return ""
	}
	if peer == m.self {
		return m.registrar.advertised()
	}
	return m.node.book.Public(peer)
}

// otherServers are the members of Raft's configuration but this one.
func (m *member) otherServers() []transport.PeerID {
	var others []transport.PeerID
	for _, s := range m.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && p != m.self {
			others = append(others, p)
		}
	}
	return others
}

// voters are the voters of the latest configuration.
func (m *member) voters() []transport.PeerID {
	var out []transport.PeerID
	for _, s := range m.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && s.Suffrage == raft.Voter {
			out = append(out, p)
		}
	}
	return out
}
