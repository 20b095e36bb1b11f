package transport

import (
	"errors"
	"fmt"
)

// Gate judges the preambles of nodes that dial this one, and the answers of nodes that this one dials.
type Gate struct {
	// Self is this node.
	Self PeerID
	// Handshake tells what this node says of itself now; false while it can take no Raft message yet or no longer.
	Handshake func() (Handshake, bool)
	// Acked knows what each peer acknowledged.
	Acked *Acknowledged
	// Members returns what this node knows of the quorum's members; nil admits every node of the lineage.
	Members func() Members
}

// Members are the servers of Raft's newest configuration in a node's log.
type Members struct {
	// Has reports whether the configuration has the peer.
	Has func(PeerID) bool
	// CommitIndex up to which the node's log cannot differ from the log of another member.
	CommitIndex uint64
}

// excludes reports whether the peer cannot be a member.
//
// A node may know the quorum by an older configuration than the peer does, because it was away while the peer was added.
// The entry with the newer configuration then lies behind what this node knows to be committed, and the peer has it. So
// only a peer whose log ends at or before that point is excluded.
func (m Members) excludes(p Preamble) bool {
	return !m.Has(p.From) && p.LastIndex <= m.CommitIndex
}

// RefusedError is returned when a peer refused the connection, or when this node refuses the peer's answer.
type RefusedError struct {
	// Peer that was dialed, or that dialed.
	Peer PeerID
	// Result is why.
	Result Result
	// Theirs is what the peer said of itself.
	Theirs Handshake
	// Reason is a sentence with both values.
	Reason string
	// Address that this node dialed; empty if the peer dialed.
	Address string
}

// Error is the sentence.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("peer %s: %s: %s", e.Peer, e.Result, e.Reason)
}

// dialedAt adds the address that was dialed to a refusal.
func dialedAt(address string, err error) error {
	var refused *RefusedError
	if errors.As(err, &refused) {
		refused.Address = address
	}
	return err
}

// IsRefused tells whether err is a refusal with that verdict.
func IsRefused(err error, verdict Result) bool {
	var refused *RefusedError
	return errors.As(err, &refused) && refused.Result == verdict
}

// LostDisk is what the operator can do when the node's disk is not the one that the quorum knows.
func LostDisk(nodeID int32) string {
	return fmt.Sprintf("`skiff quorum status` shows if the other nodes go on without node %d. Its disk cannot be replaced while they run: see \"Replace a quorum node\" in docs/restore.md", nodeID)
}

// Check gives the answer to a preamble. It changes nothing.
func (g *Gate) Check(p Preamble) Response {
	ours, serving := g.Handshake()
	verdict, refusal := g.check(p, ours, serving)
	return Response{Handshake: ours, Result: verdict, Self: g.Self, Refusal: refusal}
}

func (g *Gate) check(p Preamble, ours Handshake, serving bool) (Result, string) {
	if p.ClusterID != ours.ClusterID {
		return WrongCluster, fmt.Sprintf("you belong to cluster %s, this node (%s) to cluster %s", p.ClusterID, g.Self, ours.ClusterID)
	}
	if fork, superseded := p.supersededBy(ours); superseded {
		return LineageBehind, fmt.Sprintf("your lineage %s was superseded at metadata offset %d by %s", p.Lineage, fork, ours.Lineage)
	}
	if p.To != g.Self {
		return WrongTarget, fmt.Sprintf("you mean %s, this node is %s", p.To, g.Self)
	}
	if verdict, why := checkLineage(p.Handshake, ours); verdict != Accepted {
		return verdict, why
	}
	if !serving {
		return NotServing, "this node is starting or stopping"
	}
	if g.Members != nil && g.Members().excludes(p) {
		return NotMember, fmt.Sprintf("%s is not a member of this quorum", p.From)
	}
	if lost := g.Acked.lostEntries(p.From, p.LastIndex); lost != "" {
		return LostEntries, lost
	}
	return Accepted, ""
}

func checkLineage(theirs, ours Handshake) (Result, string) {
	switch {
	case theirs.Lineage == ours.Lineage:
		return Accepted, ""
	case theirs.Lineage.Number < ours.Lineage.Number:
		return LineageBehind, fmt.Sprintf("your lineage is %s, this node's is %s", theirs.Lineage, ours.Lineage)
	default:
		return LineageForeign, fmt.Sprintf("your lineage is %s, this node's is %s, which does not continue yours", theirs.Lineage, ours.Lineage)
	}
}

// checkResponse tells whether the dialer may go on; peer is who was dialed.
func (g *Gate) checkResponse(peer PeerID, a Response) error {
	refuse := func(verdict Result, reason string) error {
		return &RefusedError{Peer: peer, Result: verdict, Theirs: a.Handshake, Reason: reason}
	}
	if a.Result != Accepted {
		return refuse(a.Result, a.Refusal)
	}
	if a.Self != peer {
		return refuse(WrongTarget, fmt.Sprintf("it accepts, but says that it is %s", a.Self))
	}
	if lost := g.Acked.lostEntries(peer, a.LastIndex); lost != "" {
		return refuse(LostEntries, lost)
	}
	return nil
}
