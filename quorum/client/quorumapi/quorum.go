package quorumapi

import (
	"context"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Quorum is the part of the quorum client that this package uses.
type Quorum interface {
	// QuorumObservers returns the status of a quorum node. The active controller also reports each broker's progress.
	QuorumObservers(ctx context.Context, address string) (*quorumv1.StatusResponse, error)
	// ChangeQuorum starts a change of the voters.
	ChangeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error)
	// AwaitQuorumChange waits until a change that ChangeQuorum has accepted is done.
	AwaitQuorumChange(ctx context.Context, nodeID int32, accepted *quorumv1.ChangeQuorumResponse, progress func(string)) (*quorumv1.Membership, error)
}
