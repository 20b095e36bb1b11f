package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// turnInterval staggers the voters' campaigns. It allows for an election on a slow disk. Overlapping campaigns
	// would split the vote and fall back to Raft's timeouts.
	turnInterval = 300 * time.Millisecond
	// probePause is the delay after the first probe of the leader's port, and doubles each time. Retries are needed
	// because the kernel may close a dead process's listener slightly after its connections.
	probePause = 5 * time.Millisecond
	probesMax  = 5
	// probeTimeoutFactor sets a probe's timeout as a multiple of the current pause. Early probes are short, because a
	// closing port may not respond at all. Later ones allow for a distant leader.
	probeTimeoutFactor = 5
	// locateRetry is the delay between attempts to find the leader's address.
	locateRetry = time.Second
	// refusalTimeout limits a single probe of a voter's port.
	refusalTimeout = 150 * time.Millisecond
	// campaignTimeout limits the wait for Raft to accept a campaign request. A late request could depose a new leader.
	campaignTimeout = 100 * time.Millisecond
	// campaignsMax limits the attempts while Raft is busy with its disk.
	campaignsMax = 5
)

// electionView is this node's view of the election state at one moment.
type electionView struct {
	self   transport.PeerID
	voters []transport.PeerID
	// state, term and leader come from Raft. leader is zero if unknown.
	state  raft.RaftState
	term   uint64
	leader transport.PeerID
	// heard is the sender and term of the last message from a leader.
	heard transport.Heard
	// voted and refused are the last terms in which this node granted and denied a vote.
	voted, refused uint64
	// unfit is true if this node must not lead, because of a faulty image or disk.
	unfit bool
}

// suspicion names a leader whose process may have exited.
type suspicion struct {
	transport.Heard
	// earlier lists the voters that campaign before this node. They have lower ids.
	earlier []transport.PeerID
}

// suspect returns a suspicion of the last leader, or false if this node should not act. The node may already have
// denied a vote to a faster candidate, because vote requests use a separate connection.
func (o *electionView) suspect() (suspicion, bool) {
	earlier, votes := earlierThan(o.voters, o.self, o.heard.Leader)
	s := suspicion{Heard: o.heard, earlier: earlier}
	return s, votes && s.holds(o)
}

// holds reports whether this node should still act: no other node has become leader or received its vote.
func (s *suspicion) holds(o *electionView) bool {
	return o.state == raft.Follower && !o.unfit && o.heard == s.Heard && (s.unchanged(o) || s.refused(o))
}

// unchanged reports whether this node still follows the suspected leader in the same term.
func (s *suspicion) unchanged(o *electionView) bool { return o.term == s.Term && o.leader == s.Leader }

// refused reports whether the term advanced only because of a candidate that this node rejected for its shorter log.
// Raft clears the known leader in that case.
func (s *suspicion) refused(o *electionView) bool {
	return o.term > s.Term && o.refused == o.term && o.voted < o.term && o.leader.IsZero()
}

// maySkipWait reports whether this node can campaign immediately. Either it is first in line, or it has rejected a
// candidate that cannot win without its vote, as with three voters.
func (s *suspicion) maySkipWait(o *electionView) bool {
	return len(s.earlier) == 0 || s.refused(o) && len(o.voters)-2 < len(o.voters)/2+1
}

// earlierThan returns the voters with a lower id than self, except the leader. votes is false if self is the leader or
// is not a voter.
func earlierThan(voters []transport.PeerID, self, leader transport.PeerID) (earlier []transport.PeerID, votes bool) {
	for _, p := range voters {
		switch {
		case p == leader:
		case p == self:
			votes = true
		case p.NodeID < self.NodeID, p.NodeID == self.NodeID && p.String() < self.String(): // equal ids during a replacement
			earlier = append(earlier, p)
		}
	}
	return earlier, votes
}

type fastFailoverConfig struct {
	*local
	raft     *raftNode
	machine  *stateMachine
	watchdog *watchdog
	// leaderLocated is called when the address of a new leader is known.
	leaderLocated func()
}

// fastFailover starts an election as soon as the leader's process has exited
// (docs/internals/design/raft.md#fast-failover).
//
// When a process dies, the kernel closes its connections and refuses new ones. A follower sees both within
// milliseconds, whereas Raft's timeout takes about a second. It then campaigns as if the leader had transferred
// leadership. Shorter timeouts are no alternative, because they also depose a leader that is merely slow.
type fastFailover struct {
	fastFailoverConfig
	// leaderLost wakes run when the leader closes a connection.
	leaderLost signal
}

func newFastFailover(c fastFailoverConfig) *fastFailover {
	return &fastFailover{fastFailoverConfig: c, leaderLost: make(signal, 1)}
}

func (f *fastFailover) view() *electionView {
	leader, _ := f.raft.leader()
	voted, err := f.raft.store.VotedTerm()
	return &electionView{
		self: f.self, voters: f.raft.voters(),
		state: f.raft.State(), term: f.raft.CurrentTerm(), leader: leader,
		heard: f.raft.network.Heard(), voted: voted, refused: f.raft.network.RefusedTerm(),
		unfit: f.machine.fault.Load() != nil || f.watchdog.stall.Load() != nil || err != nil,
	}
}

// connectionLost is called by the transport when a peer closes a connection.
func (f *fastFailover) connectionLost(peer transport.PeerID) {
	if peer == f.raft.network.Heard().Leader {
		f.leaderLost.set()
	}
}

// run checks the leader after each lost connection or denied vote.
func (f *fastFailover) run() {
	f.campaignIfOnlyVoter()
	for {
		select {
		case <-f.leaderLost:
		case <-f.raft.network.Refusals():
		case <-f.ctx.Done():
			return
		}
		f.takeOver()
	}
}

// locateLeader finds the current address of each new leader, so that only this address is probed. An old address could
// refuse connections while the leader is alive.
func (f *fastFailover) locateLeader() {
	for {
		select {
		case <-f.raft.network.NewLeaders():
		case <-f.ctx.Done():
			return
		}
		for leader := f.raft.network.Heard(); leader == f.raft.network.Heard() &&
			f.raft.layer.Locate(f.ctx, leader.Leader) != nil; {
			if !sleep.For(f.ctx, locateRetry) {
				return
			}
		}
		f.leaderLocated()
	}
}

// takeOver probes the leader, waits for this node's turn, and campaigns. The probe comes first because connections also
// close for harmless reasons. All voters must count their turns from the real failure.
func (f *fastFailover) takeOver() {
	s, ok := f.view().suspect()
	if !ok || !f.confirmGone(&s) || !f.awaitTurn(&s) {
		return
	}
	f.campaign(&s)
}

// confirmGone probes the leader's port up to probesMax times.
func (f *fastFailover) confirmGone(s *suspicion) bool {
	pause := probePause
	for range probesMax {
		if f.isGone(s, probeTimeoutFactor*pause) {
			return true
		}
		if !sleep.For(f.ctx, pause) || !s.holds(f.view()) {
			return false
		}
		pause *= 2
	}
	return false
}

// isGone reports whether the leader's port refuses connections and the suspicion still holds.
func (f *fastFailover) isGone(s *suspicion, patience time.Duration) bool {
	return s.holds(f.view()) && f.refuses(s.Leader, patience) && s.holds(f.view())
}

// awaitTurn gives each earlier live voter time to campaign. It reports whether this node should still campaign
// afterwards.
func (f *fastFailover) awaitTurn(s *suspicion) bool {
	s.earlier = slices.DeleteFunc(s.earlier, func(p transport.PeerID) bool { return f.refuses(p, refusalTimeout) })
	if s.maySkipWait(f.view()) {
		return s.holds(f.view())
	}
	turn := time.NewTimer(time.Duration(len(s.earlier)) * turnInterval)
	defer turn.Stop()
	for {
		select {
		case <-turn.C:
			return f.isGone(s, refusalTimeout)
		case <-f.raft.network.Refusals():
			if s.maySkipWait(f.view()) {
				return f.isGone(s, refusalTimeout)
			}
		case <-f.ctx.Done():
			return false
		}
	}
}

// refuses reports whether the peer's port refuses connections. A timeout does not count, because the peer may only be
// slow.
func (f *fastFailover) refuses(peer transport.PeerID, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(f.ctx, within)
	defer cancel()
	return f.raft.layer.Refuses(ctx, peer)
}

// campaign makes Raft start an election. It retries while the suspicion holds.
func (f *fastFailover) campaign(s *suspicion) {
	var err error
	for range campaignsMax {
		if !s.holds(f.view()) {
			return
		}
		if err = f.campaignOnce(); err == nil {
			f.logger.Info("leader process is gone; starting an election",
				"leader", s.Leader.NodeID, "term", s.Term, "voters_ahead", len(s.earlier))
			return
		}
	}
	f.logger.Warn("leader process is gone, but an election could not be started",
		"leader", s.Leader.NodeID, "term", s.Term, "error", err)
}

func (f *fastFailover) campaignOnce() error {
	ctx, cancel := context.WithTimeout(f.ctx, campaignTimeout)
	defer cancel()
	return f.raft.network.Campaign(ctx, f.self)
}

// campaignIfOnlyVoter skips the election timeout at startup. Raft would wait 0.5 to 1 s to hear from another leader,
// which cannot exist in a quorum of one.
func (f *fastFailover) campaignIfOnlyVoter() {
	o := f.view()
	if o.unfit || o.state != raft.Follower || len(o.voters) != 1 || o.voters[0] != o.self {
		return
	}
	if err := f.campaignOnce(); err != nil {
		f.logger.Debug("early election not started, waiting for the election timeout", "error", err)
	}
}
