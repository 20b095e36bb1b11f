package client

import (
	"context"

	"google.golang.org/grpc"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// maxInventoryPart is the number of replicas in one message of a report. It keeps messages below the server's
	// limit.
	maxInventoryPart = 10_000
	// maxQuickInventory is the largest report, in replicas, to which attemptTimeout applies.
	maxQuickInventory = 20_000
)

// ReportInventory sends the complete list of a broker's logs, including strays, and replaces its previous report.
// metadataOffset is the broker's next metadata offset at the time when it listed the logs. It must be after the
// broker's registration, because until then the broker may still have appended to them.
//
// The controller keeps the report only in memory, so the broker must report again after each new claim.
// STALE_BROKER_EPOCH means that the broker must register again. INVALID_REQUEST means that the report is malformed or
// was made too early.
func (c *Client) ReportInventory(ctx context.Context, brokerID int32, brokerEpoch, metadataOffset int64, replicas []*controllerv1.ReplicaInventory) error {
	// A large report can take longer than attemptTimeout, so it is sent without that timeout and the caller retries it.
	return c.call(ctx, len(replicas) <= maxQuickInventory, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := controllerv1.NewBrokerServiceClient(conn).ReportInventory(ctx)
		if err != nil {
			return err
		}
		rest := replicas
		for first := true; first || len(rest) > 0; first = false {
			n := min(len(rest), maxInventoryPart)
			part := &controllerv1.ReportInventoryRequest{
				BrokerId: brokerID, BrokerEpoch: brokerEpoch, MetadataOffset: metadataOffset, Replicas: rest[:n],
			}
			if stream.Send(part) != nil {
				break // CloseAndRecv has the server's reason
			}
			rest = rest[n:]
		}
		_, err = stream.CloseAndRecv()
		return err
	})
}

// ConfirmLineage ends the read-only phase after a restore. It is idempotent.
func (c *Client) ConfirmLineage(ctx context.Context, req *controllerv1.ConfirmLineageRequest) (*controllerv1.ConfirmLineageResponse, error) {
	return invoke(ctx, c, services.ConfirmLineage, req, idempotent)
}

// ListAwaiting lists the partitions whose election waits for inventories, and the elections that were forced without
// them.
func (c *Client) ListAwaiting(ctx context.Context, req *controllerv1.ListAwaitingRequest) (*controllerv1.ListAwaitingResponse, error) {
	return invoke(ctx, c, services.ListAwaiting, req, idempotent)
}

// ElectAwaiting elects leaders without waiting for missing inventories. It is not retried after OUTCOME_UNKNOWN.
func (c *Client) ElectAwaiting(ctx context.Context, req *controllerv1.ElectAwaitingRequest) (*controllerv1.ElectAwaitingResponse, error) {
	return invoke(ctx, c, services.ElectAwaiting, req, notIdempotent)
}

// ListStrays lists the topics that have stray replicas on brokers.
func (c *Client) ListStrays(ctx context.Context, req *controllerv1.ListStraysRequest) (*controllerv1.ListStraysResponse, error) {
	return invoke(ctx, c, services.ListStrays, req, idempotent)
}

// UndeleteTopic recreates a topic from its stray replicas. It is not retried after OUTCOME_UNKNOWN.
func (c *Client) UndeleteTopic(ctx context.Context, req *controllerv1.UndeleteTopicRequest) (*controllerv1.UndeleteTopicResponse, error) {
	return invoke(ctx, c, services.UndeleteTopic, req, notIdempotent)
}

// Diagnose returns what the active controller holds in memory about a topic or a broker.
func (c *Client) Diagnose(ctx context.Context, req *controllerv1.DiagnoseRequest) (*controllerv1.DiagnoseResponse, error) {
	return invoke(ctx, c, services.Diagnose, req, idempotent)
}
