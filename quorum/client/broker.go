package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Register makes the caller the holder of its broker id. It is repeated even when its outcome is unknown: the same
// incarnation gets the same answer.
func (c *Client) Register(ctx context.Context, req *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error) {
	return invoke(ctx, c, services.Register, req, idempotent)
}

// AlterPartitions proposes ISR changes. It is repeated even when its outcome is unknown: each change names the partition
// epoch that it is based on, so it cannot be made twice.
func (c *Client) AlterPartitions(ctx context.Context, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
	return invoke(ctx, c, services.AlterPartitions, req, idempotent)
}

// ReserveProducerIDs reserves a block of producer ids. It is repeated even when its outcome is unknown: a block that
// nobody uses costs nothing.
func (c *Client) ReserveProducerIDs(ctx context.Context, req *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error) {
	return invoke(ctx, c, services.ReserveProducerIDs, req, idempotent)
}

// AssignReplicas says in which log directories the caller's replicas are. It is repeated even when its outcome is unknown:
// what is recorded already is not recorded again.
func (c *Client) AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error) {
	return invoke(ctx, c, services.AssignReplicas, req, idempotent)
}
