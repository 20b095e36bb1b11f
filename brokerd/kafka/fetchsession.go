package kafka

import (
	"context"
	"maps"
	"math"
	"slices"
	"weak"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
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

const (
	// sessionsPart is the fraction (1/n) of Limits.AnswerBytesMax that limits the fetch sessions of all consumers (I20).
	sessionsPart = 4
	// sessionPartitionBytes and sessionTopicBytes are what a partition and a topic count against that limit.
	sessionPartitionBytes, sessionTopicBytes = itemBytes, 2 * itemBytes
)

// consumerSession is the fetch session of a consumer. It holds the partitions as the consumer names them, and passes on
// those that exist and that the consumer may read. A partition that it refuses stays in the session, and every request
// looks it up again.
type consumerSession struct {
	partitions *replica.ConsumerSession
	// byID is true if the requests name topics by id.
	byID   bool
	topics map[topicKey]*sessionTopic
	// found has the topics that have an id, and refused those with a refused partition.
	found   map[fsm.UUID]*sessionTopic
	refused map[*sessionTopic]bool
	// img and rights were current when all topics were last looked up. An idle session must not keep an old image in memory.
	img    weak.Pointer[fsm.Image]
	rights access.Rights
	// bytes is the memory of the session. leased is the highest value that it has had, because maps do not shrink.
	bytes, leased int64
	lease         *lease
}

// sessionTopic is one topic of a consumerSession.
type sessionTopic struct {
	key topicKey
	// id is zero unless the topic exists and the consumer may read it.
	id fsm.UUID
	// positions is indexed by partition. Its values have no ID.
	positions map[int32]replica.FetchPartition
	// most is the highest number of positions so far.
	most int
}

// sessionRefusal is a partition that is not read, with its error code.
type sessionRefusal struct {
	topic     topicKey
	partition int32
	code      int16
}

// openConsumerSession opens c.session, unless the replicas offer none.
func (c *conn) openConsumerSession(version int16) {
	s := c.server
	partitions := s.config.Replicas.OpenConsumerSession()
	if partitions == nil {
		return
	}
	s.counters.sessions.Add(1)
	// The ids differ, so that a client with two sessions on one connection gets an error instead of the wrong partitions.
	id := int32(s.sessionIDs.Add(1)%math.MaxInt32) + 1
	c.session = &fetchSession{id: id, replicaID: replica.ConsumerReplicaID, nextEpoch: 1, consumer: &consumerSession{
		partitions: partitions, byID: version >= topicIDFetchVersion, lease: s.sessionMemory.open(c.origin),
		topics: map[topicKey]*sessionTopic{}, found: map[fsm.UUID]*sessionTopic{}, refused: map[*sessionTopic]bool{},
	}}
}

// updateConsumerSession stores the changes of req in c.session, and returns an error code. It closes a session that does not
// fit into the budget. A request that lists all partitions is then served without one.
func (c *conn) updateConsumerSession(req *kmsg.FetchRequest) int16 {
	s := c.session.consumer
	if s.byID != (req.Version >= topicIDFetchVersion) {
		c.closeSession()
		return kerr.FetchSessionTopicIDError.Code
	}
	for _, t := range req.ForgottenTopics {
		s.forget(topicKey{t.Topic, t.TopicID}, t.Partitions)
	}
	for _, t := range req.Topics {
		s.store(topicKey{t.Topic, t.TopicID}, t.Partitions)
	}
	if s.bytes <= s.leased || s.lease.growIfFree(s.bytes-s.leased) {
		s.leased = max(s.leased, s.bytes)
		return 0
	}
	c.closeSession()
	c.refuse("no memory for a fetch session", "limit", c.server.sessionMemory.total)
	if req.SessionEpoch == 0 {
		return 0
	}
	return kerr.FetchSessionIDNotFound.Code
}

// store adds partitions or changes their positions.
func (s *consumerSession) store(key topicKey, partitions []kmsg.FetchRequestTopicPartition) {
	t := s.topics[key]
	if t == nil {
		t = &sessionTopic{key: key, positions: make(map[int32]replica.FetchPartition)}
		s.topics[key] = t
	} else {
		s.bytes -= t.bytes()
	}
	for i := range partitions {
		t.positions[partitions[i].Partition] = positionOf(&partitions[i], fsm.PartitionID{})
	}
	t.most = max(t.most, len(t.positions))
	s.bytes += t.bytes()
}

// forget removes partitions, and their topic with the last one.
func (s *consumerSession) forget(key topicKey, partitions []int32) {
	t := s.topics[key]
	if t == nil {
		return
	}
	for _, partition := range partitions {
		delete(t.positions, partition)
		s.partitions.Forget(fsm.PartitionID{Topic: t.id, Partition: partition})
	}
	if len(t.positions) == 0 {
		s.bytes -= t.bytes()
		delete(s.topics, key)
		delete(s.found, t.id)
		delete(s.refused, t)
	}
}

func (t *sessionTopic) bytes() int64 {
	return int64(sessionTopicBytes + len(t.key.name) + t.most*sessionPartitionBytes)
}

// resolve looks up the partitions that req lists, and those that the last request refused. It passes their positions on,
// and returns those that it refuses.
func (s *consumerSession) resolve(c *call, req *kmsg.FetchRequest) (refusals []sessionRefusal) {
	find := c.finder()
	again := s.refused
	s.refused = map[*sessionTopic]bool{}
	for _, t := range s.dropOutdated(find) {
		again[t] = true
	}
	var positions []replica.FetchPartition
	visit := func(t *sessionTopic, partition int32) {
		f, code := t.positions[partition], int16(0)
		if f.ID, code = find.byKey(t.key, partition, s.byID); code != 0 {
			refusals, s.refused[t] = append(refusals, sessionRefusal{t.key, partition, code}), true
			return
		}
		t.id, s.found[f.ID.Topic] = f.ID.Topic, t
		positions = append(positions, f)
	}
	for _, listed := range req.Topics {
		if t := s.topics[topicKey{listed.Topic, listed.TopicID}]; !again[t] {
			for i := range listed.Partitions {
				visit(t, listed.Partitions[i].Partition)
			}
		}
	}
	for t := range again {
		for _, partition := range slices.Sorted(maps.Keys(t.positions)) {
			visit(t, partition)
		}
	}
	s.partitions.Update(positions)
	return refusals
}

// dropOutdated stops reading the topics that were deleted or replaced, or that the consumer may no longer read, and returns
// them. So a session never outlives an ACL. It does nothing if the metadata and the ACLs are unchanged.
func (s *consumerSession) dropOutdated(find finder) (outdated []*sessionTopic) {
	if find.img == nil || find.img == s.img.Value() && find.call.rights == s.rights {
		return nil
	}
	s.img, s.rights = weak.Make(find.img), find.call.rights
	for _, t := range s.found {
		if id, _ := find.byKey(t.key, 0, s.byID); id.Topic == t.id {
			continue
		}
		for partition := range t.positions {
			s.partitions.Forget(fsm.PartitionID{Topic: t.id, Partition: partition})
		}
		delete(s.found, t.id)
		t.id, outdated = fsm.UUID{}, append(outdated, t)
	}
	return outdated
}

// list adds an entry to resp for each refusal and result. It returns the positions and the entries of the results.
func (s *consumerSession) list(resp *kmsg.FetchResponse, refusals []sessionRefusal, results []replica.FetchResult, isolation int8) fetched {
	var topics responseTopics
	for _, r := range refusals {
		out := newFetched(r.partition, isolation)
		fetchSlot{out: &out}.fail(r.code)
		topics.add(r.topic, out)
	}
	f := fetched{results: results, positions: make([]replica.FetchPartition, len(results))}
	places := make([]responsePlace, len(results))
	for i := range results {
		id := results[i].ID
		t := s.found[id.Topic]
		f.positions[i] = t.positions[id.Partition]
		f.positions[i].ID = id
		places[i] = topics.add(t.key, newFetched(id.Partition, isolation))
	}
	resp.Topics, f.outs = notNil(topics.list), topics.entries(places)
	return f
}

func (s *consumerSession) close() {
	s.partitions.Close()
	s.lease.release()
}
