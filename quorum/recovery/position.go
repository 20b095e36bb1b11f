package recovery

import (
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Position identifies a prefix of a lineage's metadata log. A controller epoch belongs to one Raft leader, which never
// rewrites its own log. So epoch and offset identify a history, as term and index do in Raft.
type Position struct {
	// Epoch is the controller epoch of the last record.
	Epoch int64
	// Next is the metadata offset after the last record.
	Next int64
}

// PositionOf returns the position of an image.
func PositionOf(img *fsm.Image) Position {
	return Position{Epoch: img.ControllerEpoch(), Next: img.NextOffset()}
}

// PositionFromProto converts the wire form. It returns the zero Position for nil.
func PositionFromProto(p *quorumv1.Position) Position {
	return Position{Epoch: p.GetControllerEpoch(), Next: p.GetNextMetadataOffset()}
}

// Proto returns the wire form.
func (p Position) Proto() *quorumv1.Position {
	return &quorumv1.Position{ControllerEpoch: p.Epoch, NextMetadataOffset: p.Next}
}

// includes reports whether q is certainly a prefix of p. Positions of different epochs prove nothing: the later leader
// may have overwritten q.
func (p Position) includes(q Position) bool { return p.Epoch == q.Epoch && q.Next <= p.Next }

// Lacks reports whether a log that ends at p cannot contain q. claim is the offset of any record of p's epoch.
//
// For example, a log has a record of epoch 5 at offset 100. It cannot have one of epoch 4 at offset 102, because epochs
// never decrease (I6).
func (p Position) Lacks(q Position, claim int64) bool {
	return q.Next > p.Next || q.Epoch > p.Epoch || q.Epoch < p.Epoch && q.Next > claim
}
