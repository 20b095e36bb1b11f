package kafka

import (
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

const (
	// followerSessionID is the id of every follower's session. A session belongs to one connection, so the id need not
	// be unique.
	followerSessionID = 1
	// sessionsPart is the fraction (1/n) of Limits.AnswerBytesMax that limits the fetch sessions of all consumers
	// (I20).
	sessionsPart = 4
	// sessionPartitionBytes and sessionTopicBytes are what a partition and a topic count against that limit.
	sessionPartitionBytes, sessionTopicBytes = itemBytes, 2 * itemBytes
)

// fetchSession is the incremental fetch session (KIP-227) of a connection. Unlike in Kafka, it ends with the
// connection. There is no session cache to evict from, and no other client can use the session.
type fetchSession struct {
	partitions *replica.Session
	// consumer is nil for a follower.
	consumer *consumerTopics
	// Each request must carry the following values.
	id, nextEpoch, replicaID int32
	brokerEpoch              int64
}

// refusedPartition is a partition that is not read, with its error code.
type refusedPartition struct {
	topic     topicKey
	partition int32
	code      int16
}

// updateSession opens, continues or closes the connection's session, and stores the positions of req in it. It returns
// an error code. Session epoch 0 requests a new session, and -1 requests none.
func (f *fetchCall) updateSession(req *kmsg.FetchRequest) (code int16) {
	c := f.conn
	switch s := c.session; {
	case req.SessionEpoch <= 0:
		if c.closeSession(); req.SessionEpoch < 0 || !f.openSession() {
			return 0
		}
	case s == nil || req.SessionID != s.id || s.replicaID != f.ask.ReplicaID || s.brokerEpoch != f.ask.ReplicaEpoch:
		return kerr.FetchSessionIDNotFound.Code
	case req.SessionEpoch != s.nextEpoch:
		return kerr.InvalidFetchSessionEpoch.Code
	default:
		s.nextEpoch = wire.NextSessionEpoch(s.nextEpoch)
	}
	if f.ask.IsFollower() {
		f.storeFollowerPositions(req)
	} else {
		code = f.storeConsumerPositions(req)
	}
	if c.session != nil {
		f.resp.SessionID = c.session.id
	}
	return code
}

// openSession reports whether the replicas have offered a session.
func (f *fetchCall) openSession() bool {
	s, c := f.server, f.conn
	partitions := s.config.Replicas.OpenSession(f.ask.ReplicaID)
	if partitions == nil {
		return false
	}
	c.session = &fetchSession{
		partitions: partitions, id: followerSessionID, nextEpoch: 1,
		replicaID: f.ask.ReplicaID, brokerEpoch: f.ask.ReplicaEpoch,
	}
	if f.ask.IsFollower() {
		return true
	}
	s.counters.sessions.Add(1)
	// The ids differ, so a client with two sessions on one connection gets an error, not the wrong partitions.
	c.session.id = int32(s.sessionIDs.Add(1)%math.MaxInt32) + 1
	c.session.consumer = &consumerTopics{
		partitions: partitions, byID: f.resp.Version >= topicIDFetchVersion, lease: s.sessionMemory.open(c.origin),
		topics: map[topicKey]*sessionTopic{}, found: map[fsm.UUID]*sessionTopic{}, refused: map[*sessionTopic]bool{},
	}
	return true
}

func (c *conn) closeSession() {
	if c.session == nil {
		return
	}
	c.session.partitions.Close()
	if consumer := c.session.consumer; consumer != nil {
		consumer.lease.release()
		c.server.counters.sessions.Add(-1)
	}
	c.session = nil
}

func (f *fetchCall) storeFollowerPositions(req *kmsg.FetchRequest) {
	partitions, find := f.conn.session.partitions, f.finder()
	for _, t := range req.ForgottenTopics {
		for _, partition := range t.Partitions {
			partitions.Forget(fsm.PartitionID{Topic: t.TopicID, Partition: partition})
		}
	}
	for _, t := range req.Topics {
		for i := range t.Partitions {
			key, in := topicKey{id: t.TopicID}, &t.Partitions[i]
			if code := f.addPosition(find, key, in); code != 0 {
				f.refused = append(f.refused, refusedPartition{key, in.Partition, code})
			}
		}
	}
	partitions.Update(f.ask.Partitions)
}

// storeConsumerPositions returns an error code. It closes a session that does not fit into the budget. A request that
// lists all partitions is then served without one.
func (f *fetchCall) storeConsumerPositions(req *kmsg.FetchRequest) int16 {
	c, s := f.conn, f.conn.session.consumer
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
	if s.bytes > s.leased && !s.lease.growIfFree(s.bytes-s.leased) {
		c.closeSession()
		c.refuse("no memory for a fetch session", "limit", c.server.sessionMemory.total)
		if req.SessionEpoch == 0 {
			return 0
		}
		return kerr.FetchSessionIDNotFound.Code
	}
	s.leased = max(s.leased, s.bytes)
	if f.refused = s.resolve(f.call, req); len(f.refused) > 0 {
		f.ask.MaxWait = 0
	}
	return 0
}

// listChanged adds an entry to the response for each refused partition and for each result, grouped by topic.
func (f *fetchCall) listChanged(results []replica.FetchResult) {
	type place struct{ topic, partition int }
	resp, index := f.resp, map[topicKey]int{}
	add := func(key topicKey, partition int32, code int16) place {
		i, ok := index[key]
		if !ok {
			i, index[key] = len(resp.Topics), len(resp.Topics)
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: key.name, TopicID: key.id})
		}
		resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, f.newEntry(partition, code))
		return place{i, len(resp.Topics[i].Partitions) - 1}
	}
	for _, r := range f.refused {
		add(r.topic, r.partition, r.code)
	}
	places := make([]place, len(results))
	for i := range results {
		key := topicKey{id: results[i].ID.Topic}
		if consumer := f.conn.session.consumer; consumer != nil {
			key = consumer.found[key.id].key
		}
		places[i] = add(key, results[i].ID.Partition, 0)
	}
	f.outs = make([]*kmsg.FetchResponseTopicPartition, len(places)) // only now, because add moves the entries
	for i, at := range places {
		f.outs[i] = &resp.Topics[at.topic].Partitions[at.partition]
	}
}

// consumerTopics holds the partitions of a consumer's session as the consumer names them, and passes on those that
// exist and that it may read. A refused partition stays, and every request looks it up again. A follower's session
// needs none of this: a follower names topics by id, may read all of them, and sends a refused position again.
type consumerTopics struct {
	partitions *replica.Session
	// byID is true if the requests name topics by id.
	byID   bool
	topics map[topicKey]*sessionTopic
	// found has the topics that have an id, and refused those with a refused partition.
	found   map[fsm.UUID]*sessionTopic
	refused map[*sessionTopic]bool
	// img and rights were current when all topics were last looked up. An idle session must not keep an old image in
	// memory.
	img    weak.Pointer[fsm.Image]
	rights access.Rights
	// bytes is the memory of the session. leased is the highest value that it has had, because maps do not shrink.
	bytes, leased int64
	lease         *lease
}

// sessionTopic is one topic of consumerTopics.
type sessionTopic struct {
	key topicKey
	// id is zero unless the topic exists and the consumer may read it.
	id fsm.UUID
	// positions is indexed by partition. Its values have no ID.
	positions map[int32]replica.FetchPartition
	// most is the highest number of positions so far.
	most int
}

// store adds partitions or changes their positions.
func (s *consumerTopics) store(key topicKey, partitions []kmsg.FetchRequestTopicPartition) {
	t := s.topics[key]
	if t == nil {
		t = &sessionTopic{key: key, positions: make(map[int32]replica.FetchPartition)}
		s.topics[key] = t
	} else {
		s.bytes -= t.bytes()
	}
	for i := range partitions {
		in := &partitions[i]
		t.positions[in.Partition] = replica.DecodePosition(in, fsm.PartitionID{}, replica.ConsumerReplicaID)
	}
	t.most = max(t.most, len(t.positions))
	s.bytes += t.bytes()
}

// forget removes partitions, and their topic with the last one.
func (s *consumerTopics) forget(key topicKey, partitions []int32) {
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

// resolve looks up the partitions that req lists, and those that the last request refused. It passes their positions
// on, and returns those that it refuses.
func (s *consumerTopics) resolve(c *call, req *kmsg.FetchRequest) (refusals []refusedPartition) {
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
			refusals, s.refused[t] = append(refusals, refusedPartition{t.key, partition, code}), true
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

// dropOutdated stops reading the topics that were deleted or replaced, or that the consumer may no longer read, and
// returns them. So a session never outlives an ACL. It does nothing if the metadata and the ACLs are unchanged.
func (s *consumerTopics) dropOutdated(find finder) (outdated []*sessionTopic) {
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
