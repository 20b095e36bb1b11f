package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// First versions of requests whose clients know THROTTLING_QUOTA_EXCEEDED (KIP-599), as ControllerApis has them. An older
// one is done whatever its quota says, and throttled.
const (
	strictCreateTopics     = 6
	strictDeleteTopics     = 5
	strictCreatePartitions = 3
)

// quotaContext says to the controller whose quota of controller_mutation_rate a request takes from, and whether it is of a
// version that may be refused for it.
func (c *call) quotaContext(kind string, timeout time.Duration, strictSince int16, topics ...string) *controllerv1.RequestContext {
	rc := c.requestContext(kind, timeout, topics...)
	rc.ClientId, rc.Lenient = c.header.ClientID, c.header.Version < strictSince
	return rc
}

// throttle leaves a client alone for as long as its answer asked it to wait (KIP-219): what it sends meanwhile is not read. It
// ends with the connection, with the server, and at the latest when an idle connection would.
func (c *conn) throttle(ctx context.Context, resp kmsg.Response) {
	throttled, ok := resp.(kmsg.ThrottleResponse)
	if !ok {
		return
	}
	ms, _ := throttled.Throttle()
	if ms <= 0 {
		return
	}
	ctx, done := c.watch(ctx)
	defer done()
	pause := time.Duration(ms) * time.Millisecond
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
