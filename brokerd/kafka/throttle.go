package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// The first versions that support THROTTLING_QUOTA_EXCEEDED (KIP-599, Kafka's ControllerApis). Older requests succeed
// even above the quota, and the client is throttled afterwards.
const (
	strictCreateTopics     = 6
	strictDeleteTopics     = 5
	strictCreatePartitions = 3
)

// quotaContext is requestContext for a request that counts against controller_mutation_rate. From version strictSince,
// the controller may reject the request.
func (c *call) quotaContext(kind string, timeout time.Duration, strictSince int16, topics ...string) *controllerv1.RequestContext {
	rc := c.requestContext(kind, timeout, topics...)
	rc.ClientId, rc.Lenient = c.header.ClientID, c.header.Version < strictSince
	return rc
}

// throttleTime returns the throttle time in a response, or 0.
func throttleTime(resp kmsg.Response) time.Duration {
	throttled, ok := resp.(kmsg.ThrottleResponse)
	if !ok {
		return 0
	}
	ms, _ := throttled.Throttle()
	return time.Duration(ms) * time.Millisecond
}

// throttle stops reading from the connection for a response's throttle time (KIP-219). The pause is capped at the idle
// timeout, and ends early on a disconnect or shutdown.
func (c *conn) throttle(ctx context.Context, pause time.Duration) {
	if pause <= 0 {
		return
	}
	ctx, done := c.watch(ctx)
	defer done()
	if idle := c.server.limits.IdleTimeout; idle > 0 {
		pause = min(pause, idle)
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-c.server.draining.Done():
	}
}
