package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateTopics creates topics.
func (c *Client) CreateTopics(ctx context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
	return invoke(ctx, c, services.CreateTopics, req, hasRequestID(req))
}

// DeleteTopics deletes topics.
func (c *Client) DeleteTopics(ctx context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error) {
	return invoke(ctx, c, services.DeleteTopics, req, hasRequestID(req))
}

// ElectLeaders elects leaders.
func (c *Client) ElectLeaders(ctx context.Context, req *controllerv1.ElectLeadersRequest) (*controllerv1.ElectLeadersResponse, error) {
	return invoke(ctx, c, services.ElectLeaders, req, hasRequestID(req))
}

// UnregisterBroker removes a broker's registration.
func (c *Client) UnregisterBroker(ctx context.Context, req *controllerv1.UnregisterBrokerRequest) (*controllerv1.UnregisterBrokerResponse, error) {
	return invoke(ctx, c, services.UnregisterBroker, req, hasRequestID(req))
}

// HoldBroker drains, fences or resumes a broker. It is idempotent.
func (c *Client) HoldBroker(ctx context.Context, req *controllerv1.HoldBrokerRequest) (*controllerv1.HoldBrokerResponse, error) {
	return invoke(ctx, c, services.HoldBroker, req, idempotent)
}

// AlterConfigs changes configs.
func (c *Client) AlterConfigs(ctx context.Context, req *controllerv1.AlterConfigsRequest) (*controllerv1.AlterConfigsResponse, error) {
	return invoke(ctx, c, services.AlterConfigs, req, hasRequestID(req))
}

// CreatePartitions adds partitions to topics.
func (c *Client) CreatePartitions(ctx context.Context, req *controllerv1.CreatePartitionsRequest) (*controllerv1.CreatePartitionsResponse, error) {
	return invoke(ctx, c, services.CreatePartitions, req, hasRequestID(req))
}

// AlterReassignments starts and cancels moves of replicas.
func (c *Client) AlterReassignments(ctx context.Context, req *controllerv1.AlterReassignmentsRequest) (*controllerv1.AlterReassignmentsResponse, error) {
	return invoke(ctx, c, services.AlterReassignments, req, hasRequestID(req))
}

// AlterClientQuotas changes quotas.
func (c *Client) AlterClientQuotas(ctx context.Context, req *controllerv1.AlterClientQuotasRequest) (*controllerv1.AlterClientQuotasResponse, error) {
	return invoke(ctx, c, services.AlterClientQuotas, req, hasRequestID(req))
}

// UpdateFeatures changes feature levels.
func (c *Client) UpdateFeatures(ctx context.Context, req *controllerv1.UpdateFeaturesRequest) (*controllerv1.UpdateFeaturesResponse, error) {
	return invoke(ctx, c, services.UpdateFeatures, req, hasRequestID(req))
}

// hasRequestID reports whether a request has an id. Such a request is safe to retry after OUTCOME_UNKNOWN, because
// every controller returns the response of the first attempt.
func hasRequestID(req interface {
	GetContext() *controllerv1.RequestContext
}) bool {
	return len(req.GetContext().GetRequestId()) > 0
}

// RemoveBrokers starts or cancels the removal of brokers. It is idempotent.
func (c *Client) RemoveBrokers(ctx context.Context, req *controllerv1.RemoveBrokersRequest) (*controllerv1.RemoveBrokersResponse, error) {
	return invoke(ctx, c, services.RemoveBrokers, req, idempotent)
}

// DescribeBalance returns the balancer's state and its plan.
func (c *Client) DescribeBalance(ctx context.Context, req *controllerv1.DescribeBalanceRequest) (*controllerv1.DescribeBalanceResponse, error) {
	return invoke(ctx, c, services.DescribeBalance, req, idempotent)
}

// ApplyBalance starts the suggested moves. A repeated request starts only what the first one left.
func (c *Client) ApplyBalance(ctx context.Context, req *controllerv1.ApplyBalanceRequest) (*controllerv1.ApplyBalanceResponse, error) {
	return invoke(ctx, c, services.ApplyBalance, req, idempotent)
}
