package kafka

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Stats holds the server's counters.
type Stats struct {
	// Connections is the number of open connections.
	Connections int
	// Throttled counts the requests and connections that exceeded a quota, and ThrottleTime is the sum of their pauses.
	Throttled    int64
	ThrottleTime time.Duration
	// Panics counts the panics in request handlers.
	Panics int64
	// InFlightBytes is the memory held by large requests; see Limits.InFlightBytesMax.
	InFlightBytes int64
	// Traffic is the total over all topics.
	Traffic Traffic
	// SendfileBytes counts the record bytes that went to consumers without a copy.
	SendfileBytes int64
	// Racks splits Traffic.BytesOut by the consumer's rack.
	Racks RackStats
	// Authentication has an entry for each listener with TLS or SASL.
	Authentication map[string]AuthenticationStats
	// APIs is sorted by API key.
	APIs []APIStats
	// ConsumerFetches and FollowerFetches describe the Fetch requests that were not rejected.
	ConsumerFetches, FollowerFetches FetchStats
	// FetchSessions is the number of open fetch sessions of consumers.
	FetchSessions int64
}

// APIStats holds the counters of one API.
type APIStats struct {
	// Name is Kafka's name for the API, for example "Produce".
	Name string
	// Histogram has the time in the handler. It includes waiting, but not sending the response.
	Histogram
	// Errors counts the error codes in responses, by Kafka's names.
	Errors map[string]int64
}

// FetchStats splits the time of Fetch requests.
type FetchStats struct {
	// Work has the time in the handler without Idle.
	Work Histogram
	// Idle is the total time spent waiting for new records.
	Idle time.Duration
}

// Histogram holds the durations of requests.
type Histogram struct {
	// Requests counts the requests, and Time is the sum of their durations.
	Requests int64
	Time     time.Duration
	// Latency[i] is the number of requests that took at most LatencyBuckets[i] seconds.
	Latency [len(LatencyBuckets)]int64
}

// LatencyBuckets are the upper bounds of the request latency histogram, in seconds.
var LatencyBuckets = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// counters are the sources of Stats.
type counters struct {
	throttled, throttleNanoseconds   atomic.Int64
	sessions                         atomic.Int64
	sendfileBytes                    atomic.Int64
	traffic                          trafficCounters
	racks                            rackCounters
	consumerFetches, followerFetches fetchCounters
	// apis is parallel to Server.apis.
	apis []apiCounters
}

// apiCounters are the sources of APIStats.
type apiCounters struct {
	durations
	errors errorCounts
}

// durations is the source of a Histogram.
type durations struct {
	nanoseconds atomic.Int64
	// requests has one counter per latency bucket, and a last one for slower requests.
	requests [len(LatencyBuckets) + 1]atomic.Int64
}

// observe counts one request.
func (d *durations) observe(took time.Duration) {
	bucket, _ := slices.BinarySearch(LatencyBuckets[:], took.Seconds())
	d.requests[bucket].Add(1)
	d.nanoseconds.Add(int64(took))
}

func (d *durations) histogram() Histogram {
	h := Histogram{Time: time.Duration(d.nanoseconds.Load())}
	for i := range h.Latency {
		h.Requests += d.requests[i].Load()
		h.Latency[i] = h.Requests
	}
	h.Requests += d.requests[len(LatencyBuckets)].Load()
	return h
}

// fetchCounters are the sources of FetchStats.
type fetchCounters struct {
	work            durations
	idleNanoseconds atomic.Int64
}

func (c *fetchCounters) stats() FetchStats {
	return FetchStats{Work: c.work.histogram(), Idle: time.Duration(c.idleNanoseconds.Load())}
}

// fetchTiming belongs to the Fetch that a connection is handling.
type fetchTiming struct {
	counters *fetchCounters
	idle     time.Duration
}

// begin marks the request as a Fetch that reads partitions. It returns replica.FetchRequest.Idle.
func (t *fetchTiming) begin(all *counters, follower bool) *time.Duration {
	if t.counters = &all.consumerFetches; follower {
		t.counters = &all.followerFetches
	}
	return &t.idle
}

// end counts the request if it was a Fetch, and resets t.
func (t *fetchTiming) end(took time.Duration) {
	if t.counters != nil {
		t.counters.work.observe(took - t.idle)
		t.counters.idleNanoseconds.Add(int64(t.idle))
		*t = fetchTiming{}
	}
}

// kafkaSpelling converts franz-go's name of an API to the name in Kafka's metrics.
var kafkaSpelling = strings.NewReplacer("SASL", "Sasl", "SCRAM", "Scram",
	"ACL", "Acl", "ID", "Id", "PartitionAssignments", "PartitionReassignments")

// apiNames maps each API key to Kafka's name.
var apiNames = sync.OnceValue(func() (names [kmsg.MaxKey + 1]string) {
	for key := range names {
		names[key] = kafkaSpelling.Replace(kmsg.NameForKey(int16(key)))
	}
	return names
})

// Stats returns the current counters. It is safe for concurrent use.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	open := len(s.conns)
	s.mu.Unlock()
	stats := Stats{
		Connections:     open,
		Throttled:       s.counters.throttled.Load(),
		ThrottleTime:    time.Duration(s.counters.throttleNanoseconds.Load()),
		Traffic:         s.counters.traffic.sum(),
		SendfileBytes:   s.counters.sendfileBytes.Load(),
		Racks:           s.counters.racks.stats(),
		Authentication:  s.authenticationStats(),
		Panics:          s.panics.Count(),
		InFlightBytes:   s.lanes.inUse(),
		ConsumerFetches: s.counters.consumerFetches.stats(),
		FollowerFetches: s.counters.followerFetches.stats(),
	}
	stats.FetchSessions = s.counters.sessions.Load()
	names := apiNames()
	for i := range s.apis {
		c := &s.counters.apis[i]
		stats.APIs = append(stats.APIs,
			APIStats{Name: names[s.apis[i].key], Histogram: c.histogram(), Errors: c.errors.byName()})
	}
	return stats
}
