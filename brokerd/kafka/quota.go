package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// byteThrottleMax bounds the throttle time of the byte rates. It must be far longer than a quota window. Otherwise a
	// user could send a large request in each window.
	byteThrottleMax = 10 * time.Minute
	// timeDebtMax is the same bound for request_percentage. It is shorter, because a stalled disk counts as work too.
	timeDebtMax = time.Minute
	// quotaWaitMax bounds the wait for the pause of another connection. It is half of the shortest default timeout of the
	// common clients (franz-go), because the next producer of a user may have nothing to do with that pause.
	quotaWaitMax = 10 * time.Second
)

// quotaUsage is what the current request of a connection counts against its client's quotas.
type quotaUsage struct {
	// byteRate is the producer or consumer quota, and timeShare is request_percentage.
	// Each is zero if the client has none.
	byteRate, timeShare fsm.Quota
	// reservedBytes were recorded before the request was read.
	reservedBytes float64
	// delayed is set if the request has waited for the pause of another connection.
	delayed bool
	// work is the time spent on the request, without its waits.
	work time.Duration
}

// beginUsage looks up the quotas for a request of size bytes, and waits if they require it. Brokers have none, and
// neither has a client that is still logging in.
func (c *conn) beginUsage(req request, size int) {
	c.usage = quotaUsage{}
	s, u, key := c.server, &c.usage, kmsg.Key(req.header.Key)
	opening := key == kmsg.ApiVersions && (req.sequence == 1 || c.authenticationTimer != nil)
	if c.isBroker || !s.isOpen() || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate || opening {
		return
	}
	img, clientID := s.config.Image(), req.header.ClientID
	_, user, _ := strings.Cut(c.principal, ":")
	u.timeShare = img.ClientQuota(user, clientID, fsm.RequestPercentage)
	if key == kmsg.Produce {
		u.byteRate = img.ClientQuota(user, clientID, fsm.ProducerByteRate)
	}
	if key == kmsg.Fetch {
		u.byteRate = img.ClientQuota(user, clientID, fsm.ConsumerByteRate)
	}
	if u.timeShare.Value == 0 && u.byteRate.Key != fsm.ProducerByteRate || c.isFollower(req.header) {
		return
	}
	if c.isTransactionPeer(req.header) {
		c.usage = quotaUsage{}
		return
	}
	c.awaitQuotas(key, size)
}

// awaitQuotas keeps a client from avoiding its pause by connecting again (docs/internals/design/limits.md#quotas). It
// never refuses a request, because records with acks=0 would be lost.
func (c *conn) awaitQuotas(key kmsg.Key, size int) {
	s, u := c.server, &c.usage
	quota, wait := u.timeShare, min(s.quotas.aboveCeiling(u.timeShare), s.limits.QuotaWindow)
	if key == kmsg.Produce && !c.produced {
		c.produced = true
		if rest := min(s.quotas.unfinishedPause(u.byteRate), quotaWaitMax); rest > wait {
			quota, wait, u.delayed = u.byteRate, rest, true
		}
	}
	if wait > 0 {
		s.countThrottle(quota, wait)
		s.pause(wait)
	}
	if key == kmsg.Produce {
		u.reservedBytes = float64(size)
		s.quotas.record(u.byteRate, u.reservedBytes, byteThrottleMax)
	}
}

// cancelUsage returns the bytes of a request that is not handled.
func (c *conn) cancelUsage() {
	c.server.quotas.record(c.usage.byteRate, -c.usage.reservedBytes, byteThrottleMax)
	c.usage = quotaUsage{}
}

// addHandlerTime counts the time in a handler, unless the API spends it waiting for other goroutines or nodes.
func (u *quotaUsage) addHandlerTime(a *api, took time.Duration) {
	if !a.alters && !a.waits {
		u.work += took
	}
}

// excludeWait removes a wait that began at the given time from the handler's time.
func (u *quotaUsage) excludeWait(begun time.Time) { u.work -= time.Since(begun) }

// limitFetch applies the quotas to a fetch. It returns false if the consumer is above its quota and must get an empty
// response. That happens only if it ignores the throttle time, or shares the quota with other connections.
func (c *conn) limitFetch(req *replica.FetchRequest) bool {
	if req.IsFollower() {
		c.cancelUsage() // a client quota must not slow down replication
		return true
	}
	if c.usage.timeShare.Value > 0 {
		req.Waited = c.usage.excludeWait
	}
	quota, buckets := c.usage.byteRate, c.server.quotas
	if quota.Value == 0 {
		return true
	}
	req.MaxBytes = int(min(float64(req.MaxBytes), buckets.available(quota)))
	req.MinBytes = min(req.MinBytes, req.MaxBytes)
	return buckets.record(quota, 0, byteThrottleMax) == 0
}

// recordFetched records the records of a response against the consumer's quota, and returns the throttle time. It
// empties the response if other connections have used up the quota meanwhile, for example because all waited for the
// same record.
//
// A response has at least one record batch, whatever its limit. If it does not fit below the ceiling, it waits until it
// does. An empty response instead would let consumers with smaller batches starve this one.
func (c *conn) recordFetched(resp *kmsg.FetchResponse) time.Duration {
	s, quota := c.server, c.usage.byteRate
	delay, recorded := s.quotas.reserveWithinBurst(quota, float64(c.records.size), byteThrottleMax)
	if recorded && delay > 0 {
		s.countThrottle(quota, delay)
		recorded = c.holdRecords(delay)
	}
	session := c.session
	if !recorded {
		if resp.Topics = []kmsg.FetchResponseTopic{}; session != nil {
			session.partitions.Resend()
		}
	}
	wait := s.quotas.record(quota, 0, byteThrottleMax)
	if incremental := session != nil && session.nextEpoch > 1; len(resp.Topics) == 0 && !incremental {
		return max(wait, time.Millisecond) // clients accept an empty response to a full request only with a throttle time
	}
	return wait
}

// holdRecords waits with the records of a response in memory.
// It returns false early if another fetch needs that memory.
func (c *conn) holdRecords(delay time.Duration) bool {
	ctx, cancel := context.WithTimeout(c.server.draining, delay)
	defer cancel()
	if c.records.leased == 0 {
		<-ctx.Done()
		return true
	}
	return !c.records.budget.awaitContention(time.Second, ctx.Done())
}

// endUsage records the usage of a request. It returns the time for which the connection must pause, and writes it into
// resp. resp is nil for a failed request, and for a Produce with acks=0, which is throttled too.
func (c *conn) endUsage(resp kmsg.Response) time.Duration {
	s, u := c.server, &c.usage
	var forBytes time.Duration
	if fetched, ok := resp.(*kmsg.FetchResponse); ok && u.byteRate.Value > 0 {
		forBytes = c.recordFetched(fetched)
	} else {
		forBytes = s.quotas.record(u.byteRate, 0, byteThrottleMax)
	}
	// One window at most, as in Kafka. A longer pause could delay a heartbeat until the member is removed from its group.
	forTime := min(s.quotas.record(u.timeShare, 100*max(u.work, 0).Seconds(), timeDebtMax), s.limits.QuotaWindow)
	pause := max(forBytes, forTime)
	if other := throttleTime(resp); other >= pause {
		if other > 0 {
			c.refuse("client throttled", "quota", "controller_mutation_rate", "principal", c.principal, "duration", other)
		}
		return other // set by the controller, for controller_mutation_rate
	}
	if throttled, ok := resp.(kmsg.SetThrottleResponse); ok {
		throttled.SetThrottle(int32(pause.Milliseconds()))
	}
	quota := u.byteRate
	if forTime > forBytes {
		quota = u.timeShare
	}
	s.countThrottle(quota, pause)
	return pause
}

// countThrottle updates the metrics and the log.
// Only the log names the client, because a client must not choose labels.
func (s *Server) countThrottle(q fsm.Quota, pause time.Duration) {
	s.counters.throttled.Add(1)
	s.counters.throttleNanoseconds.Add(int64(pause))
	s.throttleLog.WarnKind(q.Key, "client throttled",
		"quota", q.Key, "limit", q.Value, "entity", fmt.Sprintf("%.200s", q.Entity), "duration", pause)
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
	c.watch()
	defer c.endWatch()
	if idle := c.server.limits.IdleTimeout; idle > 0 {
		pause = min(pause, idle)
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		c.server.quotas.leavePause(c.usage.byteRate)
	case <-c.server.draining.Done():
	}
}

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

// forwardMutation calls send, which forwards a request with the context rc. The controller rejects a lenient request as
// a whole while the quota is exceeded.
// Its client does not know that error, so forwardMutation waits and sends it again.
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
