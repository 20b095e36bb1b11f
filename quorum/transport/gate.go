package transport

import (
	"errors"
	"fmt"
)

// Gate decides whether a handshake is accepted, for both incoming and outgoing connections.
type Gate struct {
	// Self is this node.
	Self PeerID
	// Handshake returns this node's current state, and false while the node is starting or stopping.
	Handshake func() (Handshake, bool)
	// Acked is used to detect peers that have lost entries.
	Acked *Acknowledged
	// Members returns the quorum's members. If it is nil, every node of the same lineage is accepted.
	Members func() Members
}

// Members describes the latest Raft configuration in this node's log.
type Members struct {
	// Has reports whether the configuration has the peer.
	Has func(PeerID) bool
	// Voters are the members that vote.
	Voters []PeerID
	// CommitIndex is this node's commit index.
	CommitIndex uint64
}

// excludes reports whether the peer is certainly not a member.
//
// An unknown peer may have been added while this node was down. In that case the peer's log contains the new
// configuration, at an index above this node's commit index. So only a peer with a shorter log is excluded.
func (m Members) excludes(p Preamble) bool {
	return !m.Has(p.From) && p.LastIndex <= m.CommitIndex
}

// RefusedError is returned when either side rejects a handshake.
type RefusedError struct {
	// Peer is the other node.
	Peer PeerID
	// Result classifies the rejection.
	Result Result
	// Theirs is the state that the peer sent.
	Theirs Handshake
	// Reason explains the rejection to the operator.
	Reason string
	// Address that this node dialed; empty if the peer dialed.
	Address string
}

// Error implements error.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("peer %s: %s: %s", e.Peer, e.Result, e.Reason)
}

// dialedAt adds the address that was dialed to a refusal.
func dialedAt(address string, err error) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		refused.Address = address
	}
	return err
}

// IsRefused reports whether err is a RefusedError with the given result.
func IsRefused(err error, result Result) bool {
	var refused *RefusedError
	return errors.As(err, &refused) && refused.Result == result
}

// LostDisk returns the advice for an operator whose node has lost its disk or part of its log.
func LostDisk(nodeID int32) string {
	return fmt.Sprintf("If the node has a new, empty disk, run `skiff quorum replace %d`. Otherwise stop it, run `skiff quorum rejoin --data-dir DIR`, and start it. "+
		"Both need a majority; without one, run `skiff doctor`", nodeID)
}

// Check returns the response to a preamble. It has no side effects.
func (g *Gate) Check(p Preamble) Response {
	ours, serving := g.Handshake()
	result, refusal := g.check(p, ours, serving)
	return Response{Handshake: ours, Result: result, Self: g.Self, Refusal: refusal}
}

func (g *Gate) check(p Preamble, ours Handshake, serving bool) (Result, string) {
	if p.ClusterID != ours.ClusterID {
		return WrongCluster, fmt.Sprintf("the dialing node belongs to cluster %s, but node %s belongs to cluster %s",
			p.ClusterID, g.Self, ours.ClusterID)
	}
	if fork, superseded := p.supersededBy(ours); superseded {
		return LineageBehind, fmt.Sprintf("the quorum was restored: the dialing node's lineage %s was superseded at metadata offset %d by %s", p.Lineage, fork, ours.Lineage)
	}
	if p.To != g.Self {
		return WrongTarget, fmt.Sprintf("expected node %s at this address, found %s", p.To, g.Self)
	}
	if result, why := checkLineage(p.Handshake, ours); result != Accepted {
		return result, why
	}
	if !serving {
		return NotServing, "this node is starting or stopping"
	}
	if g.Members != nil && g.Members().excludes(p) {
		return NotMember, fmt.Sprintf("%s is not a member of this quorum", p.From)
	}
	if lost := lostEntries(p.From, p.LastIndex, g.Acked.Of(p.From)); lost != "" {
		return LostEntries, lost
	}
	return Accepted, ""
}

func checkLineage(theirs, ours Handshake) (Result, string) {
	switch {
	case theirs.Lineage == ours.Lineage:
		return Accepted, ""
	case theirs.Lineage.Number < ours.Lineage.Number:
		return LineageBehind, fmt.Sprintf("the dialing node has missed a restore: it has lineage %s, the dialed node has %s",
			theirs.Lineage, ours.Lineage)
	default:
		return LineageForeign, fmt.Sprintf("the nodes come from different restores: the dialing node has lineage %s, the dialed node has %s", theirs.Lineage, ours.Lineage)
	}
}

// checkResponse returns nil if the connection to peer can be used. acked is what the peer had acknowledged before the
// preamble was sent. A later value could include entries that it has appended after its response.
func checkResponse(peer PeerID, a Response, acked uint64) error {
	refuse := func(result Result, reason string) error {
		return &RefusedError{Peer: peer, Result: result, Theirs: a.Handshake, Reason: reason}
	}
	if a.Result != Accepted {
		return refuse(a.Result, a.Refusal)
	}
	if a.Self != peer {
		return refuse(WrongTarget, fmt.Sprintf("the node at this address is %s", a.Self))
	}
	if lost := lostEntries(peer, a.LastIndex, acked); lost != "" {
		return refuse(LostEntries, lost)
	}
	return nil
}
