package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateTopics creates topics. See [identified].
func (c *Client) CreateTopics(ctx context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
	return invoke(ctx, c, services.CreateTopics, req, hasRequestID(req))
}

// DeleteTopics deletes topics. See [identified].
func (c *Client) DeleteTopics(ctx context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error) {
	return invoke(ctx, c, services.DeleteTopics, req, hasRequestID(req))
}

// ElectLeaders elects leaders. See [identified].
func (c *Client) ElectLeaders(ctx context.Context, req *controllerv1.ElectLeadersRequest) (*controllerv1.ElectLeadersResponse, error) {
	return invoke(ctx, c, services.ElectLeaders, req, hasRequestID(req))
}

// UnregisterBroker forgets a broker. See [identified].
func (c *Client) UnregisterBroker(ctx context.Context, req *controllerv1.UnregisterBrokerRequest) (*controllerv1.UnregisterBrokerResponse, error) {
	return invoke(ctx, c, services.UnregisterBroker, req, hasRequestID(req))
}

// HoldBroker keeps a broker from leading or from serving, or ends that. It is repeated even when its outcome is unknown: a
// hold that the broker has is not given again.
func (c *Client) HoldBroker(ctx context.Context, req *controllerv1.HoldBrokerRequest) (*controllerv1.HoldBrokerResponse, error) {
	return invoke(ctx, c, services.HoldBroker, req, idempotent)
}

// AlterConfigs changes configs. See [identified].
func (c *Client) AlterConfigs(ctx context.Context, req *controllerv1.AlterConfigsRequest) (*controllerv1.AlterConfigsResponse, error) {
	return invoke(ctx, c, services.AlterConfigs, req, hasRequestID(req))
}

// CreatePartitions adds partitions to topics. See [identified].
func (c *Client) CreatePartitions(ctx context.Context, req *controllerv1.CreatePartitionsRequest) (*controllerv1.CreatePartitionsResponse, error) {
	return invoke(ctx, c, services.CreatePartitions, req, hasRequestID(req))
}

// AlterReassignments starts and cancels moves of replicas. See [identified].
func (c *Client) AlterReassignments(ctx context.Context, req *controllerv1.AlterReassignmentsRequest) (*controllerv1.AlterReassignmentsResponse, error) {
	return invoke(ctx, c, services.AlterReassignments, req, hasRequestID(req))
}

// AlterClientQuotas changes quotas. See [identified].
func (c *Client) AlterClientQuotas(ctx context.Context, req *controllerv1.AlterClientQuotasRequest) (*controllerv1.AlterClientQuotasResponse, error) {
	return invoke(ctx, c, services.AlterClientQuotas, req, hasRequestID(req))
}

// UpdateFeatures changes feature levels. See [identified].
func (c *Client) UpdateFeatures(ctx context.Context, req *controllerv1.UpdateFeaturesRequest) (*controllerv1.UpdateFeaturesResponse, error) {
	return invoke(ctx, c, services.UpdateFeatures, req, hasRequestID(req))
}

// hasRequestID tells whether a request may be repeated after an unknown outcome: if it has an id, whoever decides it again
// gives the first answer. Without one the caller must look before it repeats the request after OUTCOME_UNKNOWN.
func hasRequestID(req interface {
	GetContext() *controllerv1.RequestContext
}) bool {
	return len(req.GetContext().GetRequestId()) > 0
}
