package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// fetchSessionID is the id of every follower's session. A session belongs to one connection, so the id need not be unique.
const fetchSessionID = 1

// fetchSession is the incremental fetch session (KIP-227) of a connection. Unlike in Kafka, it ends with the connection.
// There is no session cache to evict from, and no other client can use the session.
type fetchSession struct {
	// Exactly one of follower and consumer is set.
	follower *replica.FetchSession
	consumer *consumerSession
	id       int32
	// replicaID and brokerEpoch identify the follower. A consumer has no brokerEpoch.
	replicaID   int32
	brokerEpoch int64
	// nextEpoch is the session epoch that the next request must carry.
	nextEpoch int32
}

// updateSession opens, continues or closes c.session as req demands, and returns an error code. Session epoch 0 requests
// a new session, and -1 requests none.
func (c *conn) updateSession(req *kmsg.FetchRequest, fetch replica.FetchRequest) int16 {
	switch s := c.session; {
	case req.SessionEpoch <= 0:
		if c.closeSession(); req.SessionEpoch == 0 {
			c.openFetchSession(req.Version, fetch)
		}
	case s == nil || req.SessionID != s.id || s.replicaID != fetch.ReplicaID || s.follower != nil && s.brokerEpoch != fetch.ReplicaEpoch:
		return kerr.FetchSessionIDNotFound.Code
	case req.SessionEpoch != s.nextEpoch:
		return kerr.InvalidFetchSessionEpoch.Code
	default:
		s.nextEpoch = wire.NextSessionEpoch(s.nextEpoch)
	}
	if c.session == nil {
		return 0
	}
	if c.session.consumer != nil {
		return c.updateConsumerSession(req)
	}
	for _, t := range req.ForgottenTopics {
		for _, partition := range t.Partitions {
			c.session.follower.Forget(fsm.PartitionID{Topic: t.TopicID, Partition: partition})
		}
	}
	return 0
}

func (c *conn) openFetchSession(version int16, fetch replica.FetchRequest) {
	if fetch.ReplicaID == replica.ConsumerReplicaID {
		c.openConsumerSession(version)
	} else if opened := c.server.config.Replicas.OpenFetchSession(fetch.ReplicaID); opened != nil {
		c.session = &fetchSession{follower: opened, id: fetchSessionID, replicaID: fetch.ReplicaID, brokerEpoch: fetch.ReplicaEpoch, nextEpoch: 1}
	}
}

func (c *conn) closeSession() {
	switch s := c.session; {
	case s == nil:
	case s.consumer != nil:
		s.consumer.close()
		c.server.counters.sessions.Add(-1)
	default:
		s.follower.Close()
	}
	c.session = nil
}

// fetchInFollowerSession fills resp with the partitions of req that are unknown, and with those that have changed.
func (s *Server) fetchInFollowerSession(ctx context.Context, c *call, req *kmsg.FetchRequest, ask replica.FetchRequest, resp *kmsg.FetchResponse) fetched {
	var topics responseTopics
	for _, slot := range findPartitions(c, req, &ask, resp) {
		if slot.out.ErrorCode != 0 {
			topics.add(topicKey{id: slot.topic.TopicID}, *slot.out)
		}
	}
	results := c.conn.session.follower.Fetch(ctx, ask)
	places := make([]responsePlace, len(results))
	for i := range results {
		places[i] = topics.add(topicKey{id: results[i].ID.Topic}, newFetched(results[i].ID.Partition, 0))
	}
	resp.Topics = notNil(topics.list)
	return fetched{results: results, outs: topics.entries(places)}
}

// responseTopics groups the partitions of a session's response by topic. The zero value is empty.
type responseTopics struct {
	list  []kmsg.FetchResponseTopic
	index map[topicKey]int
}

// responsePlace is the position of a partition in responseTopics.list.
type responsePlace struct{ topic, partition int }

func (r *responseTopics) add(key topicKey, p kmsg.FetchResponseTopicPartition) responsePlace {
	i, ok := r.index[key]
	if !ok {
		if i = len(r.list); i == 0 {
			r.index = map[topicKey]int{}
		}
		r.index[key], r.list = i, append(r.list, kmsg.FetchResponseTopic{Topic: key.name, TopicID: key.id})
	}
	r.list[i].Partitions = append(r.list[i].Partitions, p)
	return responsePlace{i, len(r.list[i].Partitions) - 1}
}

// entries returns the partitions at the given places. They are valid until the next add.
func (r *responseTopics) entries(places []responsePlace) []*kmsg.FetchResponseTopicPartition {
	outs := make([]*kmsg.FetchResponseTopicPartition, len(places))
	for i, at := range places {
		outs[i] = &r.list[at.topic].Partitions[at.partition]
	}
	return outs
}
