package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// A process that was killed leaves two traces: the system closes its connections, and then refuses new ones. Both
// together say that it is gone, within a millisecond, where a timeout can only guess after a second. A follower that
// sees both of its leader stands for election at once, as if the leader had handed over (docs/adr/0019).

// Times of a take-over.
const (
	// turnInterval lies between the turns of two voters: enough for an election on a slow disk. An election that comes
	// into another's way splits the votes, and then Raft's timeouts decide. Nobody waits for a voter that is gone too, or
	// that cannot win without this node.
	turnInterval = 300 * time.Millisecond
	// probePause follows the first look at the leader's port, and doubles with every look: the system closes what a process
	// had open in an order of its own, so its listener may outlive its connections by a moment.
	probePause = 5 * time.Millisecond
	// probesMax bounds the looks.
	probesMax = 5
	// probeTimeoutFactor is how long a look waits for an answer, in the pauses after it: a port that is being closed may not
	// answer at all, and one that is far away answers a later look.
	probeTimeoutFactor = 5
	// locateRetry follows a search for the leader's address that found none.
	locateRetry = time.Second
	// refusalTimeout bounds a look at the port of another voter.
	refusalTimeout = 150 * time.Millisecond
	// campaignTimeout bounds the wait for Raft to take the request: later it would disturb whoever leads by then.
	campaignTimeout = 100 * time.Millisecond
	// campaignsMax bounds the requests: Raft may be busy with its disk, and each is made only while it still matters.
	campaignsMax = 5
)

// electionView is what this node sees of the quorum at one moment.
type electionView struct {
	self   transport.PeerID
	voters []transport.PeerID
	// state, term and leader are Raft's; leader is zero if it knows none.
	state  raft.RaftState
	term   uint64
	leader transport.PeerID
	// heard is who spoke as the leader last, and in which term.
	heard transport.Heard
	// voted is the term in which this node voted last, refused the one in which it considered a candidate and said no.
	voted, refused uint64
	// unfit: the image is not to be trusted, or the disk does not answer. Such a node must not lead.
	unfit bool
}

// suspicion is that a leader's process is gone.
type suspicion struct {
	transport.Heard
	// earlier are the voters whose turn comes before this node's: those with smaller ids.
	earlier []transport.PeerID
}

// suspect begins a suspicion when the leader's connections have ended. It returns false when this node is not one to
// act on it. A candidate may have been quicker, and may have been refused by then: its question for a vote comes on a
// connection of its own.
func (o *electionView) suspect() (suspicion, bool) {
	earlier, votes := earlierThan(o.voters, o.self, o.heard.Leader)
	s := suspicion{Heard: o.heard, earlier: earlier}
	return s, votes && s.holds(o)
}

// holds tells whether the suspicion is still worth acting on: nobody else leads or may be about to.
func (s *suspicion) holds(o *electionView) bool {
	return o.state == raft.Follower && !o.unfit && o.heard == s.Heard && (s.unchanged(o) || s.refused(o))
}

// unchanged: this node still follows the leader in its term.
func (s *suspicion) unchanged(o *electionView) bool { return o.term == s.Term && o.leader == s.Leader }

// refused: the term has grown only by a candidate to whom this node, being ahead of it, refused its vote. Raft forgets
// the leader then.
func (s *suspicion) refused(o *electionView) bool {
	return o.term > s.Term && o.refused == o.term && o.voted < o.term && o.leader.IsZero()
}

// maySkipWait tells that nobody has to be waited for: no turn comes earlier, or the candidate that was refused cannot win
// without this node's vote, nor without the leader's that is gone.
func (s *suspicion) maySkipWait(o *electionView) bool {
	return len(s.earlier) == 0 || s.refused(o) && len(o.voters)-2 < len(o.voters)/2+1
}

// earlierThan gives the voters, without the leader, whose ids are smaller than this node's. votes is false when this
// node is none of them.
func earlierThan(voters []transport.PeerID, self, leader transport.PeerID) (earlier []transport.PeerID, votes bool) {
	for _, p := range voters {
		switch {
		case p == leader:
		case p == self:
			votes = true
		case p.NodeID < self.NodeID:
			earlier = append(earlier, p)
		}
	}
	return earlier, votes
}

// fastFailover starts an election as soon as the leader's process has exited.
type fastFailover struct {
	m *member
	// leaderLost wakes run when the leader closes a connection.
	leaderLost signal
}

func newFastFailover(m *member) *fastFailover {
	return &fastFailover{m: m, leaderLost: make(signal, 1)}
}

// view looks at Raft now.
func (f *fastFailover) view() *electionView {
	leader, _ := f.m.leader()
	voted, err := f.m.store.VotedTerm()
	return &electionView{
		self: f.m.self, voters: f.m.voters(),
		state: f.m.raft.State(), term: f.m.raft.CurrentTerm(), leader: leader,
		heard: f.m.network.Heard(), voted: voted, refused: f.m.network.RefusedTerm(),
		unfit: f.m.machine.fault.Load() != nil || f.m.stall.Load() != nil || err != nil,
	}
}

// connectionLost is told by the transport of each connection that a peer has ended.
func (f *fastFailover) connectionLost(peer transport.PeerID) {
	if peer == f.m.network.Heard().Leader {
		f.leaderLost.set()
	}
}

// run takes over from a leader whose process is gone.
func (f *fastFailover) run() {
	for {
		select {
		case <-f.leaderLost:
		case <-f.m.network.Refusals():
		case <-f.m.ctx.Done():
			return
		}
		f.takeOver()
	}
}

// locateLeader finds out where each new leader answers, so that the end of its process can be seen at that address alone: an
// earlier address of the leader may refuse although it lives, or answer although it is gone.
func (f *fastFailover) locateLeader() {
	for {
		select {
		case <-f.m.network.NewLeaders():
		case <-f.m.ctx.Done():
			return
		}
		for leader := f.m.network.Heard(); leader == f.m.network.Heard() && f.m.layer.Locate(f.m.ctx, leader.Leader) != nil; {
			if !f.m.sleep(locateRetry) {
				return
			}
		}
		f.m.registrar.wake.set()
	}
}

// takeOver makes sure, waits for this node's turn, makes sure again, and stands for election. It looks before it waits:
// connections end for other reasons too, and a turn that began with one of those would come at a moment of no meaning.
func (f *fastFailover) takeOver() {
	s, ok := f.view().suspect()
	if !ok || !f.confirmGone(&s) || !f.awaitTurn(&s) {
		return
	}
	f.campaign(&s)
}

// confirmGone looks more than once, if need be.
func (f *fastFailover) confirmGone(s *suspicion) bool {
	pause := probePause
	for range probesMax {
		if f.isGone(s, probeTimeoutFactor*pause) {
			return true
		}
		if !f.m.sleep(pause) || !s.holds(f.view()) {
			return false
		}
		pause *= 2
	}
	return false
}

// isGone tells whether the leader's port refuses, and whether that still matters then.
func (f *fastFailover) isGone(s *suspicion, patience time.Duration) bool {
	return s.holds(f.view()) && f.refuses(s.Leader, patience) && s.holds(f.view())
}

// awaitTurn lets the earlier voters go first, and tells whether this node is still needed then. A voter whose process is
// gone too is not waited for.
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
		case <-f.m.network.Refusals():
			if s.maySkipWait(f.view()) {
				return f.isGone(s, refusalTimeout)
			}
		case <-f.m.ctx.Done():
			return false
		}
	}
}

// refuses asks whether anybody listens at a peer's address. Whoever does not answer in time is not a process that is gone.
func (f *fastFailover) refuses(peer transport.PeerID, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(f.m.ctx, within)
	defer cancel()
	return f.m.layer.Refuses(ctx, peer)
}

// campaign asks Raft to stand for election until it takes the request or somebody else has gone on.
func (f *fastFailover) campaign(s *suspicion) {
	var err error
	for range campaignsMax {
		if !s.holds(f.view()) {
			return
		}
		if err = f.campaignOnce(); err == nil {
			f.m.logger.Info("the leader's process is gone: its connections ended and its port refuses; this node stands for election",
				"leader", s.Leader.NodeID, "term", s.Term, "before_it", len(s.earlier))
			return
		}
	}
	f.m.logger.Warn("the leader's process is gone, and Raft does not take the request to stand for election", "leader", s.Leader.NodeID, "term", s.Term, "error", err)
}

func (f *fastFailover) campaignOnce() error {
	ctx, cancel := context.WithTimeout(f.m.ctx, campaignTimeout)
	defer cancel()
	return f.m.network.Campaign(ctx, f.m.self)
}
