package kafka

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
)

// Fetch, key 1, versions 4 to 17: reads records, for consumers and for followers.
//
// The response has whole batches, starting with the one that contains the fetch offset. Consumers read up to the high
// watermark. The request waits until MinBytes are available, MaxWaitMillis has passed, a partition fails, the client
// disconnects or the server shuts down.
//
// With read_committed, consumers read up to the last stable offset. The response still has the aborted batches, and
// lists their transactions so that the client can skip them (KIP-98).
//
// By version:
//
//   - 6 adds KAFKA_STORAGE_ERROR. Older clients get NOT_LEADER_OR_FOLLOWER instead.
//   - 7 adds fetch sessions (KIP-227); see fetchSession.
//   - 10 announces support for zstd (KIP-110). As in Kafka 4, older versions get such batches too.
//   - 11 adds the consumer's rack (KIP-392). With Config.FollowerReads, the leader redirects the consumer to a follower
//     in that rack; see closest.go.
//   - 13 identifies topics by id (KIP-516), so a consumer gets UNKNOWN_TOPIC_ID if its topic was re-created.
//   - 15 adds the follower's broker epoch (KIP-903). Unlike Kafka, Skiff requires it, because a stale follower could
//     otherwise raise the high watermark (I19).
//   - 16 adds leader hints (KIP-951).
//
// Not supported: version 18.
var fetchAPI = api{
	key:        1,
	advertised: versions(4, wire.ReplicaFetchVersion),
	served:     versions(4, wire.ReplicaFetchVersion),
	early:      true,
	detached:   true,
	guard:      guard{topics: authorizer.Read, note: "followers need ClusterAction instead"},
	handle:     handled((*Server).fetch),
}

const (
	// zstdFetchVersion is the first version with which a client announces that it reads zstd (KIP-110).
	zstdFetchVersion = 10
	// topicIDFetchVersion is the first version that names topics by id.
	topicIDFetchVersion = 13
	// replicaStateVersion is the first version in which a follower can send its broker epoch (KIP-903).
	replicaStateVersion = 15
	// fetchHintsVersion is the first version with leader hints (KIP-951).
	fetchHintsVersion = 16
	// storageErrorVersion is the first version with KAFKA_STORAGE_ERROR.
	storageErrorVersion = 6
	// debuggingReplicaID marks a consumer that reads each replica, such as kafka-replica-verification.sh.
	debuggingReplicaID = -2
	// fetchWaitMax caps MaxWaitMillis. An early empty response is always valid, and the clients' default is only 500
	// ms.
	fetchWaitMax = time.Minute
)

func (s *Server) fetch(_ context.Context, c *call, req *kmsg.FetchRequest) (kmsg.Response, error) {
	// Topics without partitions would only hold memory while the fetch waits.
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Partitions) == 0 })
	resp := newResponse[*kmsg.FetchResponse](req)
	resp.Topics = []kmsg.FetchResponseTopic{}
	if isFollowerFetch(req) && s.refuseFollower(c, req, resp) {
		return resp, nil
	}
	ask := s.fetchRequest(req)
	resp.ErrorCode = c.conn.updateSession(req, ask)
	allowed := c.conn.limitFetch(&ask)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	var refusals []sessionRefusal
	if session := c.conn.session; session != nil {
		if resp.SessionID = session.id; session.consumer != nil {
			refusals = session.consumer.resolve(c, req) // also above the quota, because the consumer sends a position only once
		}
	}
	if allowed {
		s.readFetch(c, fetchCall{req, ask, refusals}, resp)
	}
	return resp, nil
}

// fetchCall is a Fetch request that may read.
type fetchCall struct {
	req *kmsg.FetchRequest
	// ask has no partitions yet.
	ask replica.FetchRequest
	// refusals are those of a consumer's session.
	refusals []sessionRefusal
}

// fetched holds the results of a fetch, their entries in the response, and for a consumer its positions. They are parallel.
type fetched struct {
	results   []replica.FetchResult
	outs      []*kmsg.FetchResponseTopicPartition
	positions []replica.FetchPartition
}

// readFetch reads the partitions, waits for records if necessary, and fills resp. It does not use the decoded request after
// the wait, so that a large one can be garbage collected meanwhile.
func (s *Server) readFetch(c *call, f fetchCall, resp *kmsg.FetchResponse) {
	req, ask, refusals, rack, isolation := f.req, f.ask, f.refusals, f.req.Rack, f.req.IsolationLevel
	consumer := ask.ReplicaID == replica.ConsumerReplicaID
	if c.conn.fetching.counters = &s.counters.followerFetches; consumer {
		c.conn.fetching.counters = &s.counters.consumerFetches
	}
	ask.Buffers, ask.Idle = c.conn.fetchBuffers(!consumer), &c.conn.fetching.idle
	if consumer && c.conn.takesRegions(resp.Version) {
		ask.KeepRegion = c.conn.records.keepRegion
	}
	if consumer && s.config.FollowerReads && resp.Version >= rackFetchVersion {
		ask.AnyReplica, ask.Near = true, s.near(rack, c.listener)
	}
	ctx, yielded := yieldMemory(c.conn.polling, c.frame)
	defer yielded()
	var got fetched
	switch session := c.conn.session; {
	case session == nil:
		got = s.fetchWithoutSession(ctx, c, req, ask, resp)
	case session.follower != nil:
		got = s.fetchInFollowerSession(ctx, c, req, ask, resp)
	default:
		if len(refusals) > 0 {
			ask.MaxWait = 0
		}
		got = session.consumer.list(resp, refusals, session.consumer.partitions.Fetch(ctx, ask), isolation)
	}
	for i, result := range got.results {
		s.fillFetched(got.outs[i], result, resp.Version)
		s.countFetched(result.ID.Topic, ask.ReplicaID, result.Size())
		if resp.Version < zstdFetchVersion && len(result.Records) > 0 {
			c.reportZstd(result, resp.Version)
		}
		if result.Region != nil {
			c.conn.records.place(result.Region, got.outs[i])
		}
	}
	if consumer {
		s.countByRack(rack, c.conn.records.sizeOf(resp))
	}
	if ask.AnyReplica && rack != "" {
		s.returnToLeader(got.positions, got.outs)
	}
	if got.positions != nil && resp.Version >= fetchHintsVersion {
		s.hintConsumers(c.listener, got.positions, got.outs, resp)
	}
}

// reportZstd adds a result that begins with zstd to the refusals. The client gets it, because some read zstd without
// announcing that. The others stop at the batch and fetch it again, so it is then the first.
func (c *call) reportZstd(result replica.FetchResult, version int16) {
	if h, err := recordbatch.Parse(result.Records); err == nil && h.Codec() == recordbatch.CodecZstd {
		c.conn.refuse("a consumer gets zstd, but has not announced that it reads zstd", "topic", topicName(c.server.config.Image(), result.ID.Topic),
			"fetch_version", version, "client_id", c.header.ClientID, "fix", "if that consumer fails, upgrade it, or write the topic with another compression.type")
	}
}

// fetchWithoutSession gives resp an entry for each partition of req, and reads those that are known.
func (s *Server) fetchWithoutSession(ctx context.Context, c *call, req *kmsg.FetchRequest, ask replica.FetchRequest, resp *kmsg.FetchResponse) fetched {
	var outs []*kmsg.FetchResponseTopicPartition
	for _, slot := range findPartitions(c, req, &ask, resp) {
		if slot.out.ErrorCode == 0 {
			outs = append(outs, slot.out)
		}
	}
	if len(outs) == 0 && ask.ReplicaID == replica.ConsumerReplicaID { // a follower ends its long polls this way
		return fetched{}
	}
	return fetched{results: s.config.Replicas.Fetch(ctx, ask), outs: outs, positions: ask.Partitions}
}

// hintConsumers adds leader hints for the partitions that this broker does not lead. outs is parallel to partitions.
func (s *Server) hintConsumers(listener string, partitions []replica.FetchPartition, outs []*kmsg.FetchResponseTopicPartition, resp *kmsg.FetchResponse) {
	hints := s.leaderHints(listener)
	for i, out := range outs {
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = hints.of(partitions[i].ID, out.ErrorCode)
	}
	for _, n := range hints.nodes {
		b := kmsg.NewFetchResponseBroker()
		b.NodeID, b.Host, b.Port, b.Rack = n.id, n.host, n.port, n.rack
		resp.Brokers = append(resp.Brokers, b)
	}
}

// fetchSlot pairs one partition of a Fetch request with its response entry.
type fetchSlot struct {
	topic *kmsg.FetchRequestTopic
	in    *kmsg.FetchRequestTopicPartition
	out   *kmsg.FetchResponseTopicPartition
}

// prepareFetchResponse adds an entry to resp for each partition of req, and returns the pairs.
func prepareFetchResponse(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) []fetchSlot {
	var slots []fetchSlot
	resp.Topics = make([]kmsg.FetchResponseTopic, len(req.Topics))
	for i := range req.Topics {
		t := &req.Topics[i]
		out := kmsg.NewFetchResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		out.Partitions = make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			out.Partitions[j] = newFetched(t.Partitions[j].Partition, req.IsolationLevel)
			slots = append(slots, fetchSlot{topic: t, in: &t.Partitions[j], out: &out.Partitions[j]})
		}
		resp.Topics[i] = out
	}
	return slots
}

// newFetched returns a response entry without records. The records are empty rather than null, because librdkafka
// rejects a length of -1.
func newFetched(partition int32, isolation int8) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition = partition
	p.HighWatermark, p.LastStableOffset, p.LogStartOffset = -1, -1, -1
	p.RecordBatches = []byte{}
	if isolation != 0 {
		p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	return p
}

// fetchRequest converts a request for the replica manager, except for its partitions.
func (s *Server) fetchRequest(req *kmsg.FetchRequest) replica.FetchRequest {
	maxBytes := clamp(req.MaxBytes, s.limits.FetchBytesMax)
	ask := replica.FetchRequest{
		ReplicaID:     req.ReplicaID,
		ReplicaEpoch:  -1,
		MaxWait:       min(time.Duration(max(req.MaxWaitMillis, 0))*time.Millisecond, fetchWaitMax),
		MinBytes:      clamp(req.MinBytes, maxBytes),
		MaxBytes:      maxBytes,
		ReadCommitted: req.IsolationLevel == 1,
	}
	if req.Version >= replicaStateVersion {
		ask.ReplicaID, ask.ReplicaEpoch = req.ReplicaState.ID, req.ReplicaState.Epoch
	}
	if ask.ReplicaID < 0 {
		ask.ReplicaID, ask.AnyReplica = replica.ConsumerReplicaID, ask.ReplicaID == debuggingReplicaID
	}
	return ask
}

// findPartitions adds an entry to resp for each partition of req, and returns the pairs. It adds the known partitions to
// ask, and gives the others their error.
func findPartitions(c *call, req *kmsg.FetchRequest, ask *replica.FetchRequest, resp *kmsg.FetchResponse) []fetchSlot {
	find := c.finder()
	find.asBroker = ask.ReplicaID != replica.ConsumerReplicaID
	slots := prepareFetchResponse(req, resp)
	for _, slot := range slots {
		id, code := find.byKey(topicKey{slot.topic.Topic, slot.topic.TopicID}, slot.in.Partition, req.Version >= topicIDFetchVersion)
		if code != 0 {
			slot.fail(code)
			ask.MaxWait = 0 // report errors at once; the sender's metadata may be newer than ours
			continue
		}
		ask.Partitions = append(ask.Partitions, positionOf(slot.in, id))
	}
	if find.img != nil && len(ask.Partitions) > find.img.NumPartitions() {
		ask.MaxWait = 0 // the request has duplicates; do not let it hold memory while waiting
	}
	return slots
}

// positionOf converts one partition of a request for the replica manager.
func positionOf(in *kmsg.FetchRequestTopicPartition, id fsm.PartitionID) replica.FetchPartition {
	return replica.FetchPartition{
		ID:                 id,
		Offset:             in.FetchOffset,
		LogStartOffset:     in.LogStartOffset,
		CurrentLeaderEpoch: in.CurrentLeaderEpoch,
		LastFetchedEpoch:   in.LastFetchedEpoch,
		MaxBytes:           clamp(in.PartitionMaxBytes, math.MaxInt32), // exact, because a follower reports its free space in it
	}
}

// topicKey is a topic as a Fetch request names it. The version determines which field is set.
type topicKey struct {
	name string
	id   fsm.UUID
}

// byKey resolves a partition by topic id or name, or returns a Kafka error code.
func (f finder) byKey(key topicKey, partition int32, byID bool) (fsm.PartitionID, int16) {
	if byID {
		return f.byID(key.id, partition)
	}
	return f.byName(key.name, partition)
}

// fail sets the error of a partition that is not read.
func (f fetchSlot) fail(code int16) {
	f.out.ErrorCode, f.out.AbortedTransactions = code, notNil(f.out.AbortedTransactions)
}

// isFollowerFetch reports whether the request claims to come from a follower.
func isFollowerFetch(req *kmsg.FetchRequest) bool {
	if req.Version >= replicaStateVersion {
		return req.ReplicaState.ID >= 0
	}
	return req.ReplicaID >= 0
}

// refuseFollower checks a request that claims to come from a follower. If it refuses the request, it fills resp and returns
// true.
func (s *Server) refuseFollower(c *call, req *kmsg.FetchRequest, resp *kmsg.FetchResponse) bool {
	code := c.authorizeFollower()
	if code != 0 {
		c.conn.closeSession()
	} else if refusal := s.checkFollower(c, req); refusal != nil {
		code, resp.ErrorCode = refusal.Code, refusal.Code
	} else {
		return false
	}
	for _, slot := range prepareFetchResponse(req, resp) {
		slot.fail(code)
	}
	return true
}

// authorizeFollower returns the error code for all partitions if the client lacks ClusterAction. It runs for every
// request of a fetch session, so a session does not outlive the ACL.
func (c *call) authorizeFollower() int16 {
	switch {
	case c.hasClusterAction():
		return 0
	case !c.open:
		return kerr.NotLeaderForPartition.Code
	case c.rights.Authorize(authorizer.ClusterAction, authorizer.Cluster()): // logs the denial
		return 0
	}
	return kerr.TopicAuthorizationFailed.Code
}

// checkFollower rejects a request that claims to come from a follower and cannot be trusted. The leader treats a
// follower's fetch offset as proof that the follower has all earlier records, so a forged one would acknowledge
// unreplicated records (I13).
func (s *Server) checkFollower(c *call, req *kmsg.FetchRequest) *kerr.Error {
	id, brokerEpoch := req.ReplicaID, int64(-1)
	if req.Version >= replicaStateVersion {
		id, brokerEpoch = req.ReplicaState.ID, req.ReplicaState.Epoch
	}
	switch {
	case id < 0:
		return nil
	case !slices.Contains(s.config.FollowerListeners, c.listener):
		s.limited.Warn("follower fetch rejected on a client listener", "broker", id, "client", c.peer, "listener", c.listener,
			"fix", "use the same inter.broker.listener.name on all brokers, or add the listener to follower.listeners")
		return kerr.ClusterAuthorizationFailed
	case !c.certifiedAsBroker(id):
		return kerr.ClusterAuthorizationFailed
	case brokerEpoch < 0:
		return kerr.InvalidRequest
	case c.conn.tls != nil && c.hasClusterAction(): // a follower whose certificate has no node name
		c.conn.tls.KeepAfterExpiry()
	}
	return nil
}

// fillFetched copies a read result into its response entry.
func (s *Server) fillFetched(out *kmsg.FetchResponseTopicPartition, r replica.FetchResult, version int16) {
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = r.HighWatermark, r.LastStableOffset, r.LogStartOffset
	if r.Err != nil {
		out.ErrorCode = fetchCode(s.code(r.Err), version)
		return
	}
	if r.Diverging != nil {
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = r.Diverging.Epoch, r.Diverging.EndOffset
		return
	}
	if r.Redirect != nil {
		out.PreferredReadReplica = *r.Redirect
		s.counters.racks.toFollower.Add(1)
	}
	if len(r.Records) > 0 {
		out.RecordBatches = r.Records
	}
	out.AbortedTransactions = slices.Grow(out.AbortedTransactions, len(r.Aborted))
	for _, a := range r.Aborted {
		out.AbortedTransactions = append(out.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
}

// fetchCode replaces an error code that the request's version does not support.
func fetchCode(code, version int16) int16 {
	if code == kerr.KafkaStorageError.Code && version < storageErrorVersion {
		return kerr.NotLeaderForPartition.Code
	}
	return code
}

// untilDraining returns a context that is also canceled when shutdown begins, so that long polls return early.
func (s *Server) untilDraining(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// clamp limits a client-supplied byte count to the range 0 to limit.
func clamp(n int32, limit int) int {
	return min(max(int(n), 0), limit, math.MaxInt32)
}
