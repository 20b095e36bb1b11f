package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// fetchSessionID is the id of every fetch session. A session belongs to one connection, so the id need not be unique.
const fetchSessionID = 1

// fetchSession is the incremental fetch session (KIP-227) of a follower's connection. Unlike in Kafka, it ends with the
// connection. There is no session cache to size or evict from, and no other client can use the session.
type fetchSession struct {
	*replica.FetchSession
	follower    int32
	brokerEpoch int64
	// nextEpoch is the session epoch that the next request must carry.
	nextEpoch int32
}

// updateSession opens, continues or closes c.session as req demands, and returns an error code. Session epoch 0 requests
// a new session, and -1 requests none.
func (c *conn) updateSession(req *kmsg.FetchRequest, fetch replica.FetchRequest) int16 {
	if req.SessionEpoch <= 0 {
		c.closeSession()
		if req.SessionEpoch == 0 && fetch.ReplicaID != replica.ConsumerReplicaID {
			if opened := c.server.config.Replicas.OpenFetchSession(fetch.ReplicaID); opened != nil {
				c.session = &fetchSession{FetchSession: opened, follower: fetch.ReplicaID, brokerEpoch: fetch.ReplicaEpoch, nextEpoch: 1}
			}
		}
		return 0
	}
	s := c.session
	switch {
	case s == nil || req.SessionID != fetchSessionID || s.follower != fetch.ReplicaID || s.brokerEpoch != fetch.ReplicaEpoch:
		return kerr.FetchSessionIDNotFound.Code
	case req.SessionEpoch != s.nextEpoch:
		return kerr.InvalidFetchSessionEpoch.Code
	}
	s.nextEpoch = wire.NextSessionEpoch(s.nextEpoch)
	for _, t := range req.ForgottenTopics {
		for _, partition := range t.Partitions {
			s.Forget(fsm.PartitionID{Topic: t.TopicID, Partition: partition})
		}
	}
	return 0
}

func (c *conn) closeSession() {
	if c.session != nil {
		c.session.Close()
		c.session = nil
	}
}

// fetchInSession completes resp with the partitions that have changed. On entry, resp lists the partitions of the request.
// Only those that already have an error stay in it.
func (s *Server) fetchInSession(ctx context.Context, session *fetchSession, fetch replica.FetchRequest, resp *kmsg.FetchResponse) {
	ctx, cancel := s.untilDraining(ctx)
	defer cancel()
	resp.SessionID = fetchSessionID
	topics := make(map[fsm.UUID]int, len(resp.Topics))
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return p.ErrorCode == 0 })
		topics[t.TopicID] = i
	}
	for _, result := range session.Fetch(ctx, fetch) {
		i, ok := topics[result.ID.Topic]
		if !ok {
			i = len(resp.Topics)
			topics[result.ID.Topic] = i
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{TopicID: result.ID.Topic})
		}
		out := newFetched(result.ID.Partition, 0)
		s.fillFetched(&out, result, resp.Version)
		s.countFetched(result.ID.Topic, fetch.ReplicaID, len(out.RecordBatches))
		resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, out)
	}
}
