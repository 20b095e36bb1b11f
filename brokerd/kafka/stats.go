package kafka

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Stats holds the server's counters.
type Stats struct {
	// Connections is the number of open connections.
	Connections int
	// ConnectionsRefused counts the connections rejected at a connection limit.
	ConnectionsRefused int64
	// ConnectionsBroken counts the connections closed because of an invalid or slow request.
	ConnectionsBroken int64
	// Throttled counts the requests and connections that exceeded a quota, and ThrottleTime is the sum of their pauses.
	Throttled    int64
	ThrottleTime time.Duration
	// Panics counts the panics in request handlers.
	Panics int64
	// InFlightBytes is the memory held by large requests; see Limits.InFlightBytesMax.
	InFlightBytes int64
	// Traffic is the total over all topics.
	Traffic Traffic
	// Authentication has an entry for each listener with TLS or SASL.
	Authentication map[string]AuthenticationStats
	// APIs is sorted by API key.
	APIs []APIStats
}

// APIStats holds the counters of one API.
type APIStats struct {
	// Name is Kafka's name for the API, for example "Produce".
	Name string
	// Requests counts the handled requests.
	Requests int64
	// Time is the total time in the handler. It includes waiting, but not sending the response.
	Time time.Duration
	// Latency[i] is the number of requests that took at most LatencyBuckets[i] seconds.
	Latency [len(LatencyBuckets)]int64
}

// LatencyBuckets are the upper bounds of the request latency histogram, in seconds.
var LatencyBuckets = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// counters are the sources of Stats.
type counters struct {
	refused, broken                atomic.Int64
	throttled, throttleNanoseconds atomic.Int64
	traffic                        trafficCounters
	// apis is parallel to Server.apis.
	apis []apiCounters
}

// apiCounters are the sources of APIStats.
type apiCounters struct {
	nanoseconds atomic.Int64
	// requests has one counter per latency bucket, and a last one for slower requests.
	requests [len(LatencyBuckets) + 1]atomic.Int64
}

// observe counts one request.
func (c *apiCounters) observe(took time.Duration) {
	bucket, _ := slices.BinarySearch(LatencyBuckets[:], took.Seconds())
	c.requests[bucket].Add(1)
	c.nanoseconds.Add(int64(took))
}

func (c *apiCounters) stats(name string) APIStats {
	stats := APIStats{Name: name, Time: time.Duration(c.nanoseconds.Load())}
	for i := range stats.Latency {
		stats.Requests += c.requests[i].Load()
		stats.Latency[i] = stats.Requests
	}
	stats.Requests += c.requests[len(LatencyBuckets)].Load()
	return stats
}

// Stats returns the current counters. It is safe for concurrent use.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	open := len(s.conns)
	s.mu.Unlock()
	stats := Stats{
		Connections:        open,
		ConnectionsRefused: s.counters.refused.Load(),
		ConnectionsBroken:  s.counters.broken.Load(),
		Throttled:          s.counters.throttled.Load(),
		ThrottleTime:       time.Duration(s.counters.throttleNanoseconds.Load()),
		Traffic:            s.counters.traffic.sum(),
		Authentication:     s.authenticationStats(),
		Panics:             s.panics.Count(),
		InFlightBytes:      s.lanes.inUse(),
	}
	for i := range s.apis {
		stats.APIs = append(stats.APIs, s.counters.apis[i].stats(kmsg.NameForKey(s.apis[i].key)))
	}
	return stats
}
