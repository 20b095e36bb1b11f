package transport

import (
	"context"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// Successor is a lineage that replaced this node's.
type Successor struct {
	// Peer that answered so.
	Peer PeerID
	// Address at which this node dialed the peer.
	Address string
	// Lineage of the peer, which a committed claim stands behind.
	Lineage fsm.LineageID
	// ForkOffset is the first metadata offset of this node's lineage that the successor does not continue.
	ForkOffset int64
}

// supersededBy tells whether theirs is a descendant of the lineage, in the same cluster, and where it left it. Only a
// lineage that was claimed supersedes another: before that it may still be one that nobody ever leads.
func (s Handshake) supersededBy(theirs Handshake) (forkOffset int64, yes bool) {
	if s.ClusterID == "" || s.ClusterID != theirs.ClusterID || !theirs.Claimed {
		return 0, false
	}
	if !(fsm.Lineage{ID: theirs.Lineage, Ancestors: theirs.Ancestors}).Descends(s.Lineage) {
		return 0, false
	}
	for _, a := range theirs.Ancestors {
		if a.UUID == s.Lineage.UUID {
			return a.ForkOffset, true
		}
	}
	return 0, false
}

// checkSuperseded looks at the answer of a peer that this node dialed at the address.
func (l *Layer) checkSuperseded(address string, answer Response) {
	ours, _ := l.gate.Handshake()
	if fork, yes := ours.supersededBy(answer.Handshake); yes && l.superseded != nil {
		l.superseded(Successor{Peer: answer.Self, Address: address, Lineage: answer.Lineage, ForkOffset: fork})
	}
}

// hint looks at the claim of a node that dialed this one.
func (l *Layer) hint(theirs Handshake) {
	ours, _ := l.gate.Handshake()
	if _, yes := ours.supersededBy(theirs); yes && l.hinted != nil {
		l.hinted()
	}
}

// Inquire shakes hands with the node at each address that the operator gave, one after the other, and closes the
// connection. The answers go to the function that OnSuperseded set.
//
// A follower dials nobody while its leader lives, and a quorum of one node never does. Inquire lets such a node find the
// quorum that replaced its own.
func (l *Layer) Inquire(ctx context.Context) {
	for _, address := range l.book.Given() {
		if ctx.Err() != nil {
			return
		}
		l.inquire(ctx, address)
	}
}

// inquire names this node as the one that is meant. Every other node refuses that, so that no Raft connection begins.
func (l *Layer) inquire(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, inquiryTimeout)
	defer cancel()
	conn, err := l.dial(ctx, address)
	if err != nil {
		return // the next hint asks again
	}
	defer conn.Close()
	l.sendHandshake(conn, l.gate.Self, address) //nolint:errcheck // a refusal is expected; compare has seen the answer
}

// inquiryTimeout bounds the connection to one address.
const inquiryTimeout = 3 * time.Second
