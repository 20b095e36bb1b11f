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
)

// quotaBuckets tracks the usage of quotas with one token bucket each. It is safe for concurrent use.
//
// Usage is recorded after the work is done, so it can exceed the burst. With 1 MB/s and a burst of 10 s, a client that
// sends 13 MB at once must wait for 3 s. Kafka's windowed average gives the same result (ADR 0073).
type quotaBuckets struct {
	// burst is how much unused quota a client can save up.
	burst time.Duration
	seed  maphash.Seed

	// mu guards buckets. The key is a hash, because a client id can be 32 KiB long.
	mu      sync.Mutex
	buckets map[uint64]quotaBucket
}

// quotaBucket holds the usage at a point in time. The usage decreases at the quota's rate.
type quotaBucket struct {
	used, rate float64
	at         time.Time
}

func newQuotaBuckets(burst time.Duration) *quotaBuckets {
	return &quotaBuckets{burst: burst, seed: maphash.MakeSeed(), buckets: map[uint64]quotaBucket{}}
}

// usedAt returns the usage that is left at the time now.
func (b quotaBucket) usedAt(now time.Time) float64 {
	return max(0, b.used-b.rate*now.Sub(b.at).Seconds())
}

// record adds amount to the usage of q, and returns the time until the usage is within the burst again. It forgets usage
// that would make this time longer than waitMax. An amount of 0 only reads, and a negative one undoes an earlier call.
func (t *quotaBuckets) record(q fsm.Quota, amount float64, waitMax time.Duration) time.Duration {
	if q.Value == 0 {
		return 0
	}
	key := maphash.Comparable(t.seed, fsm.Quota{Entity: q.Entity, Key: q.Key}) // a changed value keeps its bucket
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	b, known := t.buckets[key]
	if !known && len(t.buckets) >= quotaBucketsMax {
		t.evict(now)
	}
	used := min(b.usedAt(now)+amount, q.Value*(t.burst+waitMax).Seconds())
	t.buckets[key] = quotaBucket{used: used, rate: q.Value, at: now}
	wait := time.Duration(math.Round(used/q.Value*float64(time.Second))) - t.burst
	return max(0, wait+time.Millisecond-1).Truncate(time.Millisecond) // round up: the protocol has only milliseconds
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
