package kafka

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Stats is what the server counts of itself.
type Stats struct {
	// Connections that are open.
	Connections int
	// ConnectionsRefused because too many were open.
	ConnectionsRefused int64
	// ConnectionsBroken were closed by us because of what the peer sent.
	ConnectionsBroken int64
	// Panics of request handlers.
	Panics int64
	// InFlightBytes of large requests, which Limits.InFlightBytesMax bounds.
	InFlightBytes int64
	// Traffic is the total over all topics.
	Traffic Traffic
	// APIs in the order of the table.
	APIs []APIStats
}

// APIStats is what the server counts of one API.
type APIStats struct {
	// Name as Kafka gives it.
	Name string
	// Requests that were handled.
	Requests int64
	// Time that handling took, what was parked included, writing excluded.
	Time time.Duration
	// Latency[i] is the number of requests that took at most LatencyBuckets[i] seconds.
	Latency [len(LatencyBuckets)]int64
}

// LatencyBuckets are the upper bounds of the request latency histogram, in seconds.
var LatencyBuckets = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// counters are the sources of Stats.
type counters struct {
	refused, broken atomic.Int64
	traffic         trafficCounters
	// apis are side by side with Server.apis.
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

// Stats returns what the server has counted. It may be called at any time.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	open := len(s.conns)
	s.mu.Unlock()
	stats := Stats{
		Connections:        open,
		ConnectionsRefused: s.counters.refused.Load(),
		ConnectionsBroken:  s.counters.broken.Load(),
		Traffic:            s.counters.traffic.sum(),
		Panics:             s.panics.Count(),
		InFlightBytes:      s.dataBudget.inUse() + s.adminBudget.inUse(),
	}
	for i := range s.apis {
		stats.APIs = append(stats.APIs, s.counters.apis[i].stats(kmsg.NameForKey(s.apis[i].key)))
	}
	return stats
}
