package client

import (
	"context"
	"slices"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateMirror creates a mirror.
func (c *Client) CreateMirror(ctx context.Context, req *controllerv1.CreateMirrorRequest) (*controllerv1.CreateMirrorResponse, error) {
	return invoke(ctx, c, services.CreateMirror, req, hasRequestID(req))
}

// AlterMirror changes a mirror. It is idempotent.
func (c *Client) AlterMirror(ctx context.Context, req *controllerv1.AlterMirrorRequest) (*controllerv1.AlterMirrorResponse, error) {
	return invoke(ctx, c, services.AlterMirror, req, idempotent)
}

// DeleteMirror deletes a mirror.
func (c *Client) DeleteMirror(ctx context.Context, req *controllerv1.DeleteMirrorRequest) (*controllerv1.DeleteMirrorResponse, error) {
	return invoke(ctx, c, services.DeleteMirror, req, hasRequestID(req))
}

// PromoteTopics makes mirrored topics ordinary ones. It is idempotent.
func (c *Client) PromoteTopics(ctx context.Context, req *controllerv1.PromoteTopicsRequest) (*controllerv1.PromoteTopicsResponse, error) {
	return invoke(ctx, c, services.PromoteTopics, req, idempotent)
}

// FollowTopics creates or changes mirrored topics. It is idempotent. One request can add only so many partitions, so
// it repeats the request until the controller has postponed no topic.
func (c *Client) FollowTopics(ctx context.Context, req *controllerv1.FollowTopicsRequest) (*controllerv1.FollowTopicsResponse, error) {
	for tries := len(req.GetTopics()); ; tries-- { // each one completes a topic
		resp, err := invoke(ctx, c, services.FollowTopics, req, idempotent)
		if tries <= 1 || !slices.ContainsFunc(resp.GetTopics(), func(r *controllerv1.FollowTopicResult) bool {
			return r.GetError().GetCode() == controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED
		}) {
			return resp, err
		}
	}
}
