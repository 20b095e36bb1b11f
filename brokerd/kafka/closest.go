package kafka

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// rackFetchVersion is the first version of Fetch with the consumer's rack and a preferred read replica (KIP-392).
const rackFetchVersion = 11

// RackStats shows how close consumers are to this broker.
type RackStats struct {
	// SameBytes went to consumers in this broker's rack, and OtherBytes to those in another one. UnknownBytes counts the
	// rest, where the consumer or the broker has no rack.
	SameBytes, OtherBytes, UnknownBytes int64
	// ToFollower and ToLeader count the partitions of Fetch responses that sent a consumer to another broker.
	ToFollower, ToLeader int64
}

// rackCounters are the sources of RackStats.
type rackCounters struct{ same, other, unknown, toFollower, toLeader atomic.Int64 }

func (c *rackCounters) stats() RackStats {
	return RackStats{c.same.Load(), c.other.Load(), c.unknown.Load(), c.toFollower.Load(), c.toLeader.Load()}
}

// countByRack counts the bytes of a consumer's response.
func (s *Server) countByRack(rack string, bytes int) {
	counter := &s.counters.racks.other
	switch {
	case rack == "" || s.config.Rack == "":
		counter = &s.counters.racks.unknown
	case rack == s.config.Rack:
		counter = &s.counters.racks.same
	}
	counter.Add(int64(bytes))
}

// near returns FetchRequest.Near for a consumer, or nil if this broker is as close as any. A broker without
// replica.selector.class would refuse the consumer.
func (s *Server) near(rack, listener string) func(broker int32) bool {
	if rack == "" || rack == s.config.Rack || !s.isOpen() {
		return nil
	}
	return func(id int32) bool {
		b, ok := s.config.Image().Broker(id)
		if !ok || b.Rack != rack || !b.ServesAsFollower() {
			return false
		}
		_, ok = b.Listener(listener)
		return ok
	}
}

// returnToLeader names the leader as the preferred read replica if this broker has refused a consumer as a follower.
// The error alone does not move franz-go or librdkafka 2.0, because their metadata still shows the same leader.
//
// A consumer in another leader epoch moves when it refreshes its metadata, and this broker's may be the older one.
func (s *Server) returnToLeader(out *kmsg.FetchResponseTopicPartition, r *replica.FetchResult) {
	if out.ErrorCode != kerr.NotLeaderForPartition.Code && out.ErrorCode != kerr.KafkaStorageError.Code || !s.isOpen() {
		return
	}
	p, ok := s.config.Image().Partition(r.ID)
	if ok && p.Leader >= 0 && p.Leader != s.config.NodeID && (r.ExpectedEpoch < 0 || r.ExpectedEpoch == p.LeaderEpoch) {
		out.PreferredReadReplica = p.Leader
		s.counters.racks.toLeader.Add(1)
	}
}
