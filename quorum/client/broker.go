package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Register registers a broker. It is idempotent, because the same incarnation always gets the same response.
func (c *Client) Register(ctx context.Context, req *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error) {
	return invoke(ctx, c, services.Register, req, idempotent)
}

// AlterPartitions proposes ISR changes. Retries are safe, because each change names the partition epoch that it applies
// to.
func (c *Client) AlterPartitions(ctx context.Context, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
	return invoke(ctx, c, services.AlterPartitions, req, idempotent)
}

// ReserveProducerIDs reserves a block of producer ids. Retries are safe, because an unused block does no harm.
func (c *Client) ReserveProducerIDs(ctx context.Context, req *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error) {
	return invoke(ctx, c, services.ReserveProducerIDs, req, idempotent)
}

// AssignReplicas records which log directory holds each of the broker's replicas. It is idempotent.
func (c *Client) AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error) {
	return invoke(ctx, c, services.AssignReplicas, req, idempotent)
}
