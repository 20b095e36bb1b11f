package controller

import (
	"math"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// MutationWindow sets the burst size of controller_mutation_rate: a client can save up Samples * Length of its rate.
type MutationWindow struct {
	// Samples is controller.quota.window.num. Zero selects Kafka's default, 11.
	Samples int
	// Length is controller.quota.window.size.seconds. Zero selects Kafka's default, one second.
	Length time.Duration
}

// seconds returns how many seconds of the rate a full bucket holds.
func (w MutationWindow) seconds() float64 {
	samples := w.Samples
	if samples <= 0 {
		samples = 11
	}
	return float64(samples) * orElse(w.Length, time.Second).Seconds()
}

// maxMutationBuckets bounds the tracked clients, because clients choose their own ids (I20).
const maxMutationBuckets = 10_000

// MutationQuotas holds a token bucket for each client with a controller_mutation_rate quota, like Kafka's TokenBucket.
// It is soft state: after a failover all buckets are full.
//
// With a rate of 5 and the default window, a full bucket holds 55 credits:
//
//	0 s   create 80 partitions   accepted; -25 credits
//	2 s   create 1 partition     refused at -15 credits; retry after 3 s
//	5 s   create 1 partition     accepted at 0 credits
//
// Buckets are refilled when they are read, so they need no timer.
type MutationQuotas struct {
	buckets map[fsm.QuotaEntity]mutationBucket
}

// mutationBucket holds the credits left at a point in time. As in Kafka, credits can go negative. Otherwise a topic
// with more partitions than the burst size could never be created.
type mutationBucket struct {
	credits float64
	at      time.Time
}

// NewMutationQuotas returns quotas with no usage.
func NewMutationQuotas() *MutationQuotas {
	return &MutationQuotas{buckets: map[fsm.QuotaEntity]mutationBucket{}}
}

// Reset refills all buckets.
func (q *MutationQuotas) Reset() { clear(q.buckets) }

// store saves a bucket. At the limit it evicts the least recently used one, which refills that client's quota.
func (q *MutationQuotas) store(c fsm.QuotaEntity, b mutationBucket) {
	q.buckets[c] = b
	if len(q.buckets) <= maxMutationBuckets {
		return
	}
	oldest := c
	for other, bucket := range q.buckets {
		if bucket.at.Before(q.buckets[oldest].at) {
			oldest = other
		}
	}
	delete(q.buckets, oldest)
}

// mutationMeter tracks the quota during one request. It works on a copy of the bucket until commit.
type mutationMeter struct {
	client fsm.QuotaEntity
	bucket mutationBucket
	// rate is 0 if the client has no quota. A lenient request is accepted or refused as a whole, because its API version
	// has no error code for this. The broker repeats it.
	rate    float64
	lenient bool
	used    bool
	// wait is the throttle time for the reply.
	wait time.Duration
}

// meter returns a meter for the requesting client, with its bucket refilled up to now.
func (e *Env) meter(img *fsm.Image, rc *controllerv1.RequestContext) *mutationMeter {
	m := &mutationMeter{lenient: rc.GetLenient()}
	user, isUser := strings.CutPrefix(e.Cause.GetPrincipal(), userPrincipal)
	if !isUser {
		return m // the skiff tool and the controller itself have no quota
	}
	quota := img.ClientQuota(user, rc.GetClientId(), fsm.ControllerMutationRate)
	if m.rate, m.client = quota.Value, quota.Entity; m.rate == 0 {
		return m
	}
	burst := m.rate * e.Defaults.MutationWindow.seconds()
	m.bucket = mutationBucket{credits: burst, at: e.Now}
	if e.Mutations == nil {
		return m
	}
	if b, ok := e.Mutations.buckets[m.client]; ok {
		elapsed := max(0, e.Now.Sub(b.at).Seconds()) // the clock may have gone back
		m.bucket.credits = min(burst, b.credits+m.rate*elapsed)
	}
	return m
}

// charge deducts n partitions. It refuses only if the credits are already negative. For example, with 5 credits a topic
// of 8 partitions is accepted, and the next topic is refused, unless it belongs to the same lenient request.
func (m *mutationMeter) charge(n int) *controllerv1.Error {
	if m.rate == 0 {
		return nil
	}
	if m.bucket.credits < 0 && !(m.lenient && m.used) {
		m.wait = m.untilPaid()
		return itemError(controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED,
			"the controller_mutation_rate quota of %v partitions per second is exceeded; retry this topic after %d ms",
			m.rate, m.wait.Milliseconds())
	}
	m.bucket.credits -= float64(n)
	m.used = true
	if m.lenient && m.bucket.credits < 0 {
		m.wait = m.untilPaid()
	}
	return nil
}

// maxThrottle keeps the throttle time within an int32 of milliseconds.
const maxThrottle = 24 * time.Hour

// untilPaid returns the time until the credits are back at zero.
func (m *mutationMeter) untilPaid() time.Duration {
	ms := math.Round(-m.bucket.credits / m.rate * 1000)
	if ms > float64(maxThrottle.Milliseconds()) {
		return maxThrottle
	}
	return time.Duration(ms) * time.Millisecond
}

func (m *mutationMeter) throttleMs() int32 { return int32(m.wait.Milliseconds()) } //nolint:gosec // maxThrottle bounds it

// commit stores what the request has used of its quota.
func (m *mutationMeter) commit(s *SoftState) {
	if m.used {
		s.Mutations.store(m.client, m.bucket)
	}
}
