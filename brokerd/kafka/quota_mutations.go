package kafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// The first versions that support THROTTLING_QUOTA_EXCEEDED (KIP-599, Kafka's ControllerApis). Older requests wait for
// the quota instead; see forwardMutation.
const (
	strictCreateTopics     = 6
	strictDeleteTopics     = 5
	strictCreatePartitions = 3
)

// quotaContext is requestContext for a request that counts against controller_mutation_rate. From version strictSince,
// the client gets the controller's rejections.
func (c *call) quotaContext(kind string, timeout time.Duration, strictSince int16, topics ...string) *controllerv1.RequestContext {
	rc := c.requestContext(kind, timeout, topics...)
	rc.ClientId, rc.Lenient = c.header.ClientID, c.header.Version < strictSince
	return rc
}

// mutationResponse is the controller's response to a request that counts against controller_mutation_rate.
type mutationResponse[T mutationResult] interface {
	GetTopics() []T
	GetThrottleMs() int32
}

type mutationResult interface{ GetError() *controllerv1.Error }

// forwardMutation calls send, which forwards a request with the context rc. The controller rejects a lenient request as a
// whole while the quota is exceeded. Its client does not know that error, so forwardMutation waits and sends it again.
func forwardMutation[T mutationResult, P mutationResponse[T]](ctx context.Context, rc *controllerv1.RequestContext, send func() (P, error)) (P, error) {
	for {
		resp, err := send()
		if err != nil || !rc.GetLenient() || !slices.ContainsFunc(resp.GetTopics(), func(t T) bool {
			return t.GetError().GetCode() == controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED
		}) {
			return resp, err
		}
		select {
		case <-time.After(time.Duration(max(resp.GetThrottleMs(), 1)) * time.Millisecond):
			rc.RequestId = newRequestID()
		case <-ctx.Done():
			return resp, fmt.Errorf("wait for the controller_mutation_rate quota: %w", ctx.Err())
		}
	}
}
