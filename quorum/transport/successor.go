package transport

import (
	"context"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// Successor describes a restored quorum that has replaced this node's quorum.
type Successor struct {
	// Peer is the node of that quorum that responded.
	Peer PeerID
	// Address at which this node dialed the peer.
	Address string
	// Lineage is the peer's lineage.
	Lineage fsm.LineageID
	// ForkOffset is the first metadata offset of this node that the restore did not include.
	ForkOffset int64
}

// supersededBy reports whether theirs was restored from this lineage, and at which offset. A restore counts only after
// it has had an active controller, because until then it may still be abandoned.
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

// checkSuperseded calls the OnSuperseded callback if the response comes from a successor.
func (l *Layer) checkSuperseded(address string, answer Response) {
	ours, _ := l.gate.Handshake()
	if fork, yes := ours.supersededBy(answer.Handshake); yes && l.superseded != nil {
		l.superseded(Successor{Peer: answer.Self, Address: address, Lineage: answer.Lineage, ForkOffset: fork})
	}
}

// hint calls the OnSuccessorHint callback if a dialer claims to be a successor.
func (l *Layer) hint(theirs Handshake) {
	ours, _ := l.gate.Handshake()
	if _, yes := ours.supersededBy(theirs); yes && l.hinted != nil {
		l.hinted()
	}
}

// Inquire runs a handshake with each configured address and with the others. It reports successors to the OnSuperseded
// callback.
//
// A follower with a live leader rarely dials, and a single-node quorum never does. Without Inquire, such a node could
// not confirm that it has been replaced.
func (l *Layer) Inquire(ctx context.Context, others ...string) {
	for _, address := range unique(append(l.book.Given(), others...)) {
		if ctx.Err() != nil {
			return
		}
		l.inquire(ctx, address)
	}
}

// inquire addresses its preamble to this node itself. Any other node rejects that, so no Raft connection is opened.
func (l *Layer) inquire(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, inquiryTimeout)
	defer cancel()
	conn, err := l.dialRaft(ctx, address)
	if err != nil {
		return // the next hint triggers a retry
	}
	defer conn.Close()
	l.sendHandshake(conn, l.gate.Self, address) //nolint:errcheck // a refusal is expected; checkSuperseded has seen the response
}

// inquiryTimeout bounds the connection to one address.
const inquiryTimeout = 3 * time.Second
