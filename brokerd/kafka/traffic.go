package kafka

import (
	"maps"
	"sync"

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
	return Traffic{t.BytesIn + u.BytesIn, t.MessagesIn + u.MessagesIn, t.BytesOut + u.BytesOut, t.ReplicationBytesOut + u.ReplicationBytesOut}
}

// trafficCounters holds the Traffic of the broker and of each topic.
type trafficCounters struct {
	// mu guards the following.
	mu      sync.Mutex
	total   Traffic
	byTopic map[fsm.UUID]Traffic
}

// countTraffic adds to the counters of a topic.
func (s *Server) countTraffic(topic fsm.UUID, more Traffic) {
	img, c := s.config.Image(), &s.counters.traffic
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total, c.byTopic[topic] = c.total.plus(more), c.byTopic[topic].plus(more)
	// Drop deleted topics once they are the majority, which bounds the map at constant amortized cost.
	if len(c.byTopic) > 2*img.NumTopics() {
		maps.DeleteFunc(c.byTopic, func(id fsm.UUID, _ Traffic) bool {
			_, exists := img.Topic(id)
			return !exists
		})
	}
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

// TopicTraffic returns the counters of the existing topics that have had traffic on this broker, by topic name.
func (s *Server) TopicTraffic() map[string]Traffic {
	c := &s.counters.traffic
	c.mu.Lock()
	byID := maps.Clone(c.byTopic)
	c.mu.Unlock()
	byName := make(map[string]Traffic, len(byID))
	for id, traffic := range byID {
		if t, ok := s.config.Image().Topic(id); ok {
			byName[t.Name()] = traffic
		}
	}
	return byName
}
