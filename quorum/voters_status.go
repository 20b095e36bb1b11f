package quorum

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/transport"
)

var memberRoles = map[membership.Role]quorumv1.MemberRole{
	membership.Joining: quorumv1.MemberRole_MEMBER_ROLE_JOINING,
	membership.Learner: quorumv1.MemberRole_MEMBER_ROLE_LEARNER,
	membership.Voter:   quorumv1.MemberRole_MEMBER_ROLE_VOTER,
}

// membershipProto converts s to its wire form. requested supplies the address of a target that is not recorded yet. It
// may be zero.
func (v *voters) membershipProto(s membership.State, requested fsm.QuorumVoter) *quorumv1.Membership {
	out, checks := &quorumv1.Membership{Margin: int32(s.Margin())}, v.checks.Load()
	for _, who := range s.Members {
		address := v.peers.publicAddress(transport.PeerID(who.ID))
		if who.Directory == requested.DirectoryID {
			address = requested.Address
		}
		described := &quorumv1.Member{
			NodeId: who.NodeID, DirectoryId: who.Directory.Bytes(), Address: address,
			Role: memberRoles[who.Role], Leaving: who.Leaving, Healthy: who.Healthy, Waiting: checks.waiting(s, who),
		}
		described.BehindEntries, described.LastHeardMs = v.lagOf(transport.PeerID(who.ID))
		out.Members = append(out.Members, described)
	}
	slices.SortStableFunc(out.Members, func(a, b *quorumv1.Member) int { return cmp.Compare(a.GetNodeId(), b.GetNodeId()) })
	return out
}

// lagOf returns the fields behind_entries and last_heard_ms of a member. Each is nil if it is unknown.
func (v *voters) lagOf(peer transport.PeerID) (behindEntries *uint64, lastHeardMs *int64) {
	if peer == v.self {
		return new(uint64(0)), nil
	}
	term, commit := v.raft.CurrentTerm(), v.raft.CommitIndex()
	if match, _ := v.raft.network.Progress(peer, term); match > 0 {
		behindEntries = new(commit - min(match, commit))
	}
	if at := v.raft.network.LastAccepted(peer.ServerID(), term); !at.IsZero() {
		lastHeardMs = new(time.Since(at).Milliseconds())
	}
	return behindEntries, lastHeardMs
}

// waiting returns why a member has not joined or left yet. It is "" for a voter that stays.
func (c *checkRound) waiting(s membership.State, who membership.Member) string {
	next, replaced := s.Target(who.NodeID)
	switch failed := c.results[who.ID].err; {
	case !who.Leaving && who.Role == membership.Voter:
		return ""
	case !who.Leaving && failed != nil:
		return oneLine(failed)
	case who.Leaving && who.Role == membership.Voter && replaced && (next.Role != membership.Voter || !next.Healthy):
		return "waiting for its replacement"
	case s.Margin() < 0, who.Leaving && !s.CanSpare(who.ID):
		return "too few other voters are healthy; start or replace the failed ones"
	case who.Leaving && who.Leader:
		return "transferring leadership to a voter that can lead"
	case who.Leaving:
		return "being removed"
	case who.Role == membership.Joining:
		return "initialising its directory"
	case !who.Healthy:
		return "receiving the metadata"
	}
	return fmt.Sprintf("it votes after keeping up for %s", learnerStableFor)
}

// describeChange returns the response to an accepted change.
func (v *voters) describeChange(s membership.State, target fsm.QuorumVoter) *quorumv1.ChangeQuorumResponse {
	steps, final := membership.Forecast(s)
	resp := &quorumv1.ChangeQuorumResponse{
		Done: s.DoneFor(target.ID), DirectoryId: target.Record().GetQuorumVoter().GetDirectoryId(),
		Now: v.membershipProto(s, target), After: v.membershipProto(final, target),
	}
	for _, step := range steps {
		resp.Steps = append(resp.Steps, describeStep(step))
	}
	switch n := final.Voters(); {
	case !final.Done():
		resp.Warning = "the change will wait until more voters are healthy"
	case n <= 2:
		resp.Warning = "with fewer than 3 voters, any failure stops the quorum"
	case n%2 == 0:
		resp.Warning = fmt.Sprintf("%d voters tolerate no more failures than %d; choose an odd number", n, n-1)
	}
	return resp
}

// historyWarning returns a warning if a leaving member has older history than all that stay. A new node copies the
// history in the background, and a removal does not wait for that.
func (v *voters) historyWarning(ctx context.Context, s membership.State) string {
	if s.Count(func(m membership.Member) bool { return m.Leaving && m.Healthy }) == 0 {
		return ""
	}
	var addresses []string
	for _, who := range s.Members {
		if who.Healthy {
			addresses = append(addresses, v.peers.publicAddress(transport.PeerID(who.ID)))
		}
	}
	answers, _ := v.peers.fetchStatuses(ctx, addresses) // a node that does not respond cannot serve its copy
	holder, oldest, kept := int32(0), int64(math.MaxInt64), v.machine.image.Load().NextOffset()
	for _, a := range answers {
		target, _ := s.Target(a.status.GetNodeId())
		switch first := a.status.HistoryFirstOffset; {
		case first == nil || !s.Has(membership.ID(a.peer())):
		case target.ID == membership.ID(a.peer()):
			kept = min(kept, *first)
		case *first < oldest:
			holder, oldest = a.status.GetNodeId(), *first
		}
	}
	if oldest >= kept {
		return ""
	}
	return fmt.Sprintf("node %d has the only copy of the history before metadata offset %d, and new nodes can copy it "+
		"only until that node leaves; keep its directory until `skiff history` shows those changes", holder, kept)
}

func describeStep(step membership.Step) string {
	who := fmt.Sprintf("node %d (directory %s)", step.Member.NodeID, step.Member.Directory)
	return map[membership.Action]string{
		membership.AddLearner: "add " + who + " as a learner, and wait until it keeps up",
		membership.Promote:    "make " + who + " a voter",
		membership.Remove:     "remove " + who,
		membership.Transfer:   "transfer leadership to " + who,
	}[step.Action]
}
