package kafka

import (
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// quotaBucketsMax bounds the tracked quotas, because clients choose their own client ids (I20).
	quotaBucketsMax = 10_000
	// evictionSamples is the number of buckets that are compared to choose one for eviction.
	evictionSamples = 16
	// ceilingBursts is the ceiling of a bucket, in bursts. Between the two, a client sees throttle times and its requests
	// do not wait. With the default burst, 30 s allow a consumer at most 1.45 times the quota.
	ceilingBursts = 4.0 / 3
)

// quotaBuckets tracks the usage of quotas with one token bucket each. It is safe for concurrent use.
//
// Usage above the burst becomes a throttle time. With 1 MB/s and a burst of 10 s, a client that sends 13 MB at once
// must pause for 3 s. Kafka's windowed average gives the same result.
type quotaBuckets struct {
	// burst is how much unused quota a client can save up.
	burst time.Duration
	seed  maphash.Seed

	// mu guards buckets. The key is a hash, because a client id can be 32 KiB long.
	mu      sync.Mutex
	buckets map[uint64]*quotaBucket
}

// quotaBucket holds the usage at a point in time. The usage decreases at the quota's rate.
type quotaBucket struct {
	used, rate float64
	at         time.Time
	// pausedUntil is the end of the last pause that a connection has left early.
	pausedUntil time.Time
}

func newQuotaBuckets(burst time.Duration) *quotaBuckets {
	return &quotaBuckets{burst: burst, seed: maphash.MakeSeed(), buckets: map[uint64]*quotaBucket{}}
}

// usedAt returns the usage that is left at the time now.
func (b *quotaBucket) usedAt(now time.Time) float64 {
	return max(0, b.used-b.rate*now.Sub(b.at).Seconds())
}

// update calls change with the bucket of q, whose usage is current. It does nothing if q is zero.
func (t *quotaBuckets) update(q fsm.Quota, change func(*quotaBucket)) {
	if q.Value == 0 {
		return
	}
	key := maphash.Comparable(t.seed, fsm.Quota{Entity: q.Entity, Key: q.Key}) // a changed value keeps its bucket
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	b := t.buckets[key]
	if b == nil {
		if len(t.buckets) >= quotaBucketsMax {
			t.evict(now)
		}
		b = &quotaBucket{}
		t.buckets[key] = b
	}
	b.used, b.rate, b.at = b.usedAt(now), q.Value, now
	change(b)
}

// until returns the time until the usage has fallen to level. It rounds up, because the protocol has only milliseconds.
func (b *quotaBucket) until(level float64) time.Duration {
	wait := time.Duration(math.Round(min(max(0, b.used-level)/b.rate, math.MaxInt32) * float64(time.Second)))
	return (wait + time.Millisecond - 1).Truncate(time.Millisecond)
}

// add adds amount to b, and returns the time until the usage is within the burst again. It forgets usage that would
// make this time longer than waitMax.
func (t *quotaBuckets) add(b *quotaBucket, amount float64, waitMax time.Duration) time.Duration {
	b.used = min(max(0, b.used+amount), b.rate*(t.burst+waitMax).Seconds())
	return b.until(b.rate * t.burst.Seconds())
}

func (t *quotaBuckets) ceiling(b *quotaBucket) float64 {
	return b.rate * t.burst.Seconds() * ceilingBursts
}

// record adds amount to the usage of q, and returns the throttle time. An amount of 0 only reads, and a negative one
// undoes an earlier call.
func (t *quotaBuckets) record(q fsm.Quota, amount float64, waitMax time.Duration) (wait time.Duration) {
	t.update(q, func(b *quotaBucket) { wait = t.add(b, amount, waitMax) })
	return wait
}

// reserveWithinBurst records amount, and returns the time until it fits below the ceiling. It records nothing if the
// usage is above the burst already, so the wait is at most the burst.
func (t *quotaBuckets) reserveWithinBurst(q fsm.Quota, amount float64, waitMax time.Duration) (wait time.Duration, recorded bool) {
	t.update(q, func(b *quotaBucket) {
		if recorded = amount == 0 || t.add(b, 0, waitMax) == 0; recorded && amount > 0 {
			wait = t.untilFits(b, amount)
			t.add(b, amount, waitMax)
		}
	})
	return wait, recorded
}

// untilFits returns the time until amount fits below the ceiling. A larger amount fits when the bucket is empty.
func (t *quotaBuckets) untilFits(b *quotaBucket, amount float64) time.Duration {
	return b.until(max(0, t.ceiling(b)-amount))
}

// aboveCeiling returns the time until the usage of q has fallen to the ceiling.
func (t *quotaBuckets) aboveCeiling(q fsm.Quota) (wait time.Duration) {
	t.update(q, func(b *quotaBucket) { wait = t.untilFits(b, 0) })
	return wait
}

// leavePause records that a connection has ended before its pause for q was over.
func (t *quotaBuckets) leavePause(q fsm.Quota) {
	t.update(q, func(b *quotaBucket) { b.pausedUntil = b.at.Add(t.add(b, 0, byteThrottleMax)) })
}

// unfinishedPause returns the rest of that pause. It is shorter if the quota was raised meanwhile.
func (t *quotaBuckets) unfinishedPause(q fsm.Quota) (rest time.Duration) {
	t.update(q, func(b *quotaBucket) { rest = min(max(b.pausedUntil.Sub(b.at), 0), t.add(b, 0, byteThrottleMax)) })
	return rest
}

// available returns how much of q one request may use now: at most the burst, and nothing above the ceiling.
func (t *quotaBuckets) available(q fsm.Quota) (amount float64) {
	t.update(q, func(b *quotaBucket) { amount = min(b.rate*t.burst.Seconds(), max(0, t.ceiling(b)-b.used)) })
	return amount
}

// evict removes the least used of a few random buckets. A flood of new client ids therefore does not reset the usage
// of a client that is being throttled. t.mu must be held.
func (t *quotaBuckets) evict(now time.Time) {
	victim, least, left := uint64(0), math.Inf(1), evictionSamples
	for key, b := range t.buckets {
		if seconds := b.usedAt(now) / b.rate; seconds <= least {
			victim, least = key, seconds
		}
		if left--; left == 0 {
			break
		}
	}
	delete(t.buckets, victim)
}
