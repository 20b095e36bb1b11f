package kafka

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// byteThrottleMax bounds the throttle time of the byte rates. It must be far longer than a quota window. Otherwise a user
// with a hundred connections could send a hundred large requests in each window.
const byteThrottleMax = 10 * time.Minute

// quotaUsage is what the current request of a connection counts against its client's quotas.
type quotaUsage struct {
	// byteRate is the producer or consumer quota, and timeShare is request_percentage. Each is zero if the client has none.
	byteRate, timeShare fsm.Quota
	bytes               int
	// work is the time spent on the request, without its waits.
	work time.Duration
}

// beginUsage looks up the quotas for a request. Brokers have none, and neither has a client that is still logging in.
func (c *conn) beginUsage(req request) {
	c.usage = quotaUsage{}
	key := kmsg.Key(req.header.Key)
	if c.isBroker || !c.server.isOpen() || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate || key == kmsg.ApiVersions && (!c.trusted || c.authenticationTimer != nil) {
		return
	}
	img, clientID := c.server.config.Image(), req.header.ClientID
	_, user, _ := strings.Cut(c.principal, ":")
	c.usage.timeShare = img.ClientQuota(user, clientID, fsm.RequestPercentage)
	if key == kmsg.Produce {
		c.usage.byteRate, c.usage.bytes = img.ClientQuota(user, clientID, fsm.ProducerByteRate), len(req.frame.bytes)
	}
	if key == kmsg.Fetch {
		c.usage.byteRate = img.ClientQuota(user, clientID, fsm.ConsumerByteRate)
	}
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
	if req.ReplicaID != replica.ConsumerReplicaID {
		c.usage = quotaUsage{} // a client quota must not slow down replication
		return true
	}
	if c.usage.timeShare.Value > 0 {
		req.Waited = c.usage.excludeWait
	}
	quota, buckets := c.usage.byteRate, c.server.quotas
	if quota.Value == 0 {
		return true
	}
	req.MaxBytes = int(min(float64(req.MaxBytes), quota.Value*buckets.burst.Seconds()))
	req.MinBytes = min(req.MinBytes, req.MaxBytes)
	return buckets.record(quota, 0, byteThrottleMax) == 0
}

// endUsage records the usage of a request. It returns the time for which the connection must pause, and writes it into
// resp. resp is nil for a Produce with acks=0, which is throttled too.
func (c *conn) endUsage(resp kmsg.Response) time.Duration {
	s, u := c.server, &c.usage
	if fetched, ok := resp.(*kmsg.FetchResponse); ok && u.byteRate.Value > 0 {
		u.bytes = recordBytes(fetched)
	}
	forBytes := s.quotas.record(u.byteRate, float64(u.bytes), byteThrottleMax)
	if u.byteRate.Key == fsm.ConsumerByteRate && len(resp.(*kmsg.FetchResponse).Topics) == 0 {
		forBytes = max(forBytes, time.Millisecond) // clients accept an empty response only with a throttle time
	}
	// One window at most, as in Kafka. A longer pause could delay a heartbeat until the member is removed from its group.
	forTime := min(s.quotas.record(u.timeShare, 100*max(u.work, 0).Seconds(), s.quotas.burst), s.limits.QuotaWindow)
	pause := max(forBytes, forTime)
	if other := throttleTime(resp); other >= pause {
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

// countThrottle updates the metrics and the log. Only the log names the client, because a client must not choose labels.
func (s *Server) countThrottle(q fsm.Quota, pause time.Duration) {
	s.counters.throttled.Add(1)
	s.counters.throttleNanoseconds.Add(int64(pause))
	s.throttleLog.Warn("client throttled", "quota", q.Key, "limit", q.Value, "entity", fmt.Sprintf("%.200s", q.Entity), "duration", pause)
}

// recordBytes returns the size of the records in a response.
func recordBytes(resp *kmsg.FetchResponse) int {
	n := 0
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			n += len(resp.Topics[i].Partitions[j].RecordBatches)
		}
	}
	return n
}
