package controller

import (
	"math"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// mutationRate is the key of the quota: partitions that are created or deleted, a second (KIP-599).
const mutationRate = "controller_mutation_rate"

// MutationWindow is how much of the quota of controller_mutation_rate can be saved up.
type MutationWindow struct {
	// Samples is controller.quota.window.num, 0 for Kafka's 11.
	Samples int
	// Length is controller.quota.window.size.seconds, 0 for Kafka's second.
	Length time.Duration
}

// seconds of the quota that a bucket holds.
func (w MutationWindow) seconds() float64 {
	samples := w.Samples
	if samples <= 0 {
		samples = 11
	}
	return float64(samples) * orElse(w.Length, time.Second).Seconds()
}

// maxMutationBuckets bounds the clients that are told apart (I20). A client id is made up by its client.
const maxMutationBuckets = 10_000

// MutationQuotas is what clients have used of their quotas of controller_mutation_rate: soft state like [Liveness]. It is
// Kafka's TokenBucket for each kind of client. A new claim begins with full buckets.
type MutationQuotas struct {
	buckets map[mutationClient]mutationBucket
}

// mutationClient is who shares one bucket: a user, a client id, or a user's client id, by the entity of the quota.
type mutationClient struct {
	byUser, byClientID bool
	user, clientID     string
}

// mutationBucket is what may still be used: credits at an instant. They are below 0 after a request that took more than
// there was, which is how Kafka lets a request through that is larger than the quota.
type mutationBucket struct {
	credits float64
	at      time.Time
}

// NewMutationQuotas makes an empty MutationQuotas.
func NewMutationQuotas() *MutationQuotas {
	return &MutationQuotas{buckets: map[mutationClient]mutationBucket{}}
}

// Reset forgets what was used.
func (q *MutationQuotas) Reset() { clear(q.buckets) }

// store keeps a bucket. With too many of them the one goes that was used longest ago, and its client has a full one again.
func (q *MutationQuotas) store(c mutationClient, b mutationBucket) {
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

// mutationMeter is the quota of one request on its way to a decision. Nothing is written until its charge is.
type mutationMeter struct {
	client mutationClient
	bucket mutationBucket
	// rate is the quota, 0 for none; lenient requests are never refused.
	rate    float64
	lenient bool
	used    bool
	// wait is how long the client is asked to wait.
	wait time.Duration
}

// meter finds the quota of who asks, in Kafka's order: what is said of the user and the client id goes before what is
// said of the user, and that before what is said of the client id; names go before defaults.
func (e *Env) meter(img *fsm.Image, rc *controllerv1.RequestContext) *mutationMeter {
	m := &mutationMeter{lenient: rc.GetLenient()}
	user, isUser := strings.CutPrefix(e.Cause.GetPrincipal(), userPrincipal)
	if !isUser {
		return m // an operator at a tool, or the controller itself
	}
	if m.rate, m.client = mutationQuotaOf(img, user, rc.GetClientId()); m.rate == 0 {
		return m
	}
	burst := m.rate * e.Defaults.MutationWindow.seconds()
	m.bucket = mutationBucket{credits: burst, at: e.Now}
	if e.Mutations == nil {
		return m
	}
	if b, ok := e.Mutations.buckets[m.client]; ok {
		elapsed := max(0, e.Now.Sub(b.at).Seconds()) // a clock that goes back gives nothing
		m.bucket.credits = min(burst, b.credits+m.rate*elapsed)
	}
	return m
}

// mutationQuotaOf returns the quota of a client and who shares it, as ClientQuotaManager's DefaultQuotaCallback.
func mutationQuotaOf(img *fsm.Image, user, clientID string) (float64, mutationClient) {
	named := func(name string) fsm.QuotaPart { return fsm.QuotaPart{Given: true, Name: name} }
	anyone := fsm.QuotaPart{Given: true, Default: true}
	for _, e := range []fsm.QuotaEntity{
		{User: named(user), ClientID: named(clientID)}, {User: named(user), ClientID: anyone}, {User: named(user)},
		{User: anyone, ClientID: named(clientID)}, {User: anyone, ClientID: anyone}, {User: anyone},
		{ClientID: named(clientID)}, {ClientID: anyone},
	} {
		rate, ok := img.Quota(e, mutationRate)
		if !ok {
			continue
		}
		c := mutationClient{byUser: e.User.Given, byClientID: e.ClientID.Given}
		if c.byUser {
			c.user = user
		}
		if c.byClientID {
			c.clientID = clientID
		}
		return rate, c
	}
	return 0, mutationClient{}
}

// charge takes n partitions of the quota. One that is used up refuses the item, unless the request is lenient; a request
// may take the last of it and more.
func (m *mutationMeter) charge(n int) *controllerv1.Error {
	if m.rate == 0 {
		return nil
	}
	if m.bucket.credits < 0 && !m.lenient {
		m.wait = m.untilPaid()
		return itemError(controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED,
			"the quota of %v partitions a second is used up; nothing was done for this topic, repeat it after %d ms", m.rate, m.wait.Milliseconds())
	}
	m.bucket.credits -= float64(n)
	m.used = true
	if m.lenient && m.bucket.credits < 0 {
		m.wait = m.untilPaid()
	}
	return nil
}

// maxThrottle bounds the wait that is asked for, so that it fits its field.
const maxThrottle = 24 * time.Hour

// untilPaid is how long it takes until the credits are back at 0.
func (m *mutationMeter) untilPaid() time.Duration {
	ms := math.Round(-m.bucket.credits / m.rate * 1000)
	if ms > float64(maxThrottle.Milliseconds()) {
		return maxThrottle
	}
	return time.Duration(ms) * time.Millisecond
}

// throttleMs is the wait for the reply.
func (m *mutationMeter) throttleMs() int32 { return int32(m.wait.Milliseconds()) } //nolint:gosec // maxThrottle bounds it

// commit stores what the request has used of its quota.
func (m *mutationMeter) commit(s *SoftState) {
	if m.used {
		s.Mutations.store(m.client, m.bucket)
	}
}
