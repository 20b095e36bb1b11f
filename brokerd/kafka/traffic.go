package kafka

import (
	"maps"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
)

// Traffic counts the records that pass through Produce and Fetch. Sizes are those of record batches as stored, that is,
// after compression.
type Traffic struct {
	// BytesIn and MessagesIn were accepted from producers.
	BytesIn, MessagesIn int64
	// BytesOut were returned to consumers, and ReplicationBytesOut to followers.
	BytesOut, ReplicationBytesOut int64
}

func (t Traffic) plus(u Traffic) Traffic {
	return Traffic{t.BytesIn + u.BytesIn, t.MessagesIn + u.MessagesIn, t.BytesOut +
		u.BytesOut, t.ReplicationBytesOut + u.ReplicationBytesOut}
}

// trafficCounters holds the Traffic of the broker and of each topic.
type trafficCounters struct {
	// mu guards the following.
	mu    sync.Mutex
	total Traffic
	// byTopic has nil for a topic that counts in other. Traffic never moves between counters, so none decreases.
	byTopic map[fsm.UUID]*Traffic
	other   Traffic
	// free is the number of topics that can still get their own counters.
	free int
}

// countTraffic adds to the counters of a topic.
func (s *Server) countTraffic(topic fsm.UUID, more Traffic) {
	img, c := s.config.Image(), &s.counters.traffic
	c.mu.Lock()
	defer c.mu.Unlock()
	counter, known := c.byTopic[topic]
	switch {
	case counter != nil:
	case c.free > 0:
		counter = new(Traffic)
		c.byTopic[topic], c.free = counter, c.free-1
	default:
		if counter = &c.other; !known {
			c.byTopic[topic] = nil
		}
	}
	c.total, *counter = c.total.plus(more), counter.plus(more)
	// Drop deleted topics once they are the majority, which bounds the map at constant amortized cost.
	if len(c.byTopic) > 2*img.NumTopics() {
		for id := range c.byTopic {
			if _, exists := img.Topic(id); !exists {
				c.drop(id)
			}
		}
	}
}

// drop removes a deleted topic. mu must be held.
func (c *trafficCounters) drop(topic fsm.UUID) {
	if c.byTopic[topic] != nil {
		c.free++
	}
	delete(c.byTopic, topic)
}

// countFetched counts the bytes that a Fetch returns for one partition. replicaID is negative for consumers.
func (s *Server) countFetched(topic fsm.UUID, replicaID int32, bytes int) {
	switch {
	case bytes == 0:
	case replicaID < 0:
		s.countTraffic(topic, Traffic{BytesOut: int64(bytes)})
	default:
		s.countTraffic(topic, Traffic{ReplicationBytesOut: int64(bytes)})
	}
}

// sum returns the Traffic of the whole broker, deleted topics included.
func (c *trafficCounters) sum() Traffic {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

// TopicTraffic returns the counters of the existing topics that have had traffic on this broker, by topic name. The
// topics above Config.Series share the name series.Other, and inOther is their number.
func (s *Server) TopicTraffic() (byName map[string]Traffic, inOther int) {
	c := &s.counters.traffic
	c.mu.Lock()
	ids, other := slices.Collect(maps.Keys(c.byTopic)), c.other
	c.mu.Unlock()
	byName = map[string]Traffic{}
	if other != (Traffic{}) {
		byName[series.Other] = other
	}
	if len(ids) == 0 {
		return byName, 0 // there may be no image yet
	}
	img := s.config.Image()
	for _, id := range ids {
		t, exists := img.Topic(id)
		c.mu.Lock() // for one topic at a time, because every Produce and Fetch needs it
		switch counter := c.byTopic[id]; {
		case !exists:
			c.drop(id)
		case counter == nil:
			inOther++
		default:
			byName[t.Name()] = *counter
		}
		c.mu.Unlock()
	}
	return byName, inOther
}
