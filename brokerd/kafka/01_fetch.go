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
	"github.com/skiffmq/skiff/brokerd/wire"
	"github.com/skiffmq/skiff/fsm"
)

// Fetch, key 1, versions 4 to 17.
//
// Records are whole batches from the one that holds the offset on, up to the high watermark for clients. The request parks until
// MinBytes are there, MaxWaitMillis have passed, a partition has an error, the client goes away or the server drains.
//
// Only followers get fetch sessions; see fetchSession. Consumers get session id 0, which means "no session", or
// FETCH_SESSION_ID_NOT_FOUND if they try to continue one.
//
// Versions 13 and above name topics by id (KIP-516): a consumer does not go on in a topic that was deleted and created again,
// it gets UNKNOWN_TOPIC_ID. From version 16 on the answer names the leader if this broker is not (KIP-951).
//
// Brokers use the newest version among themselves (wire.ReplicaFetchVersion). A follower says who it is in ReplicaState, with
// its broker epoch, from version 15 on. A request below that which claims to be a follower is INVALID_REQUEST: without a broker
// epoch a stale follower could raise the high watermark (I19). Kafka accepts it.
//
// Batches of zstd below version 10 are UNSUPPORTED_COMPRESSION_TYPE. KAFKA_STORAGE_ERROR is NOT_LEADER_OR_FOLLOWER below
// version 6, which does not know it.
//
// Left out: sessions for consumers (KIP-227), reading from followers (KIP-392), version 18, which has a field for followers only.
var fetchAPI = api{
	key:        1,
	advertised: versions(4, wire.ReplicaFetchVersion),
	served:     versions(4, wire.ReplicaFetchVersion),
	largeFirst: true, // a follower of many partitions does not negotiate first
	early:      true,
	detached:   true,
	handle:     handled((*Server).fetch),
}

const (
	// topicIDFetchVersion is the first version that names topics by id.
	topicIDFetchVersion = 13
	// replicaStateVersion is the first version in which a follower can send its broker epoch (KIP-903).
	replicaStateVersion = 15
	// fetchHintsVersion is the first version whose answers say who leads instead (KIP-951).
	fetchHintsVersion = 16
	// zstdFetchVersion is the first version of Fetch whose clients know zstd (KIP-110).
	zstdFetchVersion = 10
	// storageErrorVersion is the first version that knows KAFKA_STORAGE_ERROR.
	storageErrorVersion = 6
	// fetchWaitMax bounds MaxWaitMillis. An answer without records is always legal, and clients wait for half a second by default.
	fetchWaitMax = time.Minute
)

// fetch reads records, and waits for them.
func (s *Server) fetch(ctx context.Context, c *call, req *kmsg.FetchRequest) (kmsg.Response, error) {
	find := s.finder()
	resp := newResponse[*kmsg.FetchResponse](req)
	slots := prepareFetchResponse(req, resp)
	ask, asked := s.fetchRequest(find, req, slots)
	if refusal := s.checkFollower(c, req); refusal != nil {
		resp.ErrorCode = refusal.Code
		for i := range slots {
			slots[i].out.ErrorCode = refusal.Code
		}
		return resp, nil
	}
	if resp.ErrorCode = c.conn.updateSession(req, ask); resp.ErrorCode != 0 {
		resp.Topics = []kmsg.FetchResponseTopic{}
		return resp, nil
	}
	ask.Buffers = c.conn.fetchBuffers(ask.ReplicaID != replica.ConsumerReplicaID)
	if session := c.conn.session; session != nil {
		s.fetchInSession(ctx, session, ask, resp)
		return resp, nil
	}
	if len(asked) == 0 {
		return resp, nil
	}
	outs := make([]*kmsg.FetchResponseTopicPartition, len(asked))
	for i := range asked {
		outs[i] = asked[i].out
	}
	s.fillAll(ctx, ask, outs, req.Version)
	if resp.Version >= fetchHintsVersion {
		s.hintConsumers(c.listener, ask.Partitions, outs, resp)
	}
	return resp, nil
}

// hintConsumers names the leaders of the partitions that this broker does not lead. outs are the answers for the partitions.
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

// fillAll reads the partitions and waits for records. It gets what it needs of the request and not the request itself: a parked
// request of 4 MiB would otherwise stay in memory for as long as its client likes.
func (s *Server) fillAll(ctx context.Context, ask replica.FetchRequest, outs []*kmsg.FetchResponseTopicPartition, version int16) {
	ctx, cancel := s.untilDraining(ctx)
	defer cancel()
	for i, result := range s.config.Replicas.Fetch(ctx, ask) {
		s.fillFetched(outs[i], result, version)
		s.countFetched(result.ID.Topic, ask.ReplicaID, len(outs[i].RecordBatches))
	}
}

// fetchSlot is one partition of a Fetch request, and its entry in the answer.
type fetchSlot struct {
	topic *kmsg.FetchRequestTopic
	in    *kmsg.FetchRequestTopicPartition
	out   *kmsg.FetchResponseTopicPartition
}

// prepareFetchResponse fills resp with an entry for each partition of req, and returns them side by side.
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

// newFetched returns an answer without records. They are empty, not null: librdkafka takes a length of -1 for a broken answer.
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

// fetchRequest translates what can be asked of the replicas, and returns the slots in the same order. Partitions that do not
// exist get their error at once.
func (s *Server) fetchRequest(find finder, req *kmsg.FetchRequest, slots []fetchSlot) (replica.FetchRequest, []fetchSlot) {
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
		ask.ReplicaID = replica.ConsumerReplicaID // Kafka's debugging consumer (-2) reads as any other
	}
	var asked []fetchSlot
	for _, slot := range slots {
		id, code := slot.find(find, req.Version)
		if code != 0 {
			slot.out.ErrorCode = code
			ask.MaxWait = 0 // an error is news: a follower that is ahead of our metadata asks again in a moment
			continue
		}
		asked = append(asked, slot)
		ask.Partitions = append(ask.Partitions, replica.FetchPartition{
			ID:                 id,
			Offset:             slot.in.FetchOffset,
			LogStartOffset:     slot.in.LogStartOffset,
			CurrentLeaderEpoch: slot.in.CurrentLeaderEpoch,
			LastFetchedEpoch:   slot.in.LastFetchedEpoch,
			MaxBytes:           clamp(slot.in.PartitionMaxBytes, maxBytes),
		})
	}
	if find.img != nil && len(asked) > find.img.NumPartitions() {
		ask.MaxWait = 0 // it names partitions twice, which no client does: what it costs must not stay in memory
	}
	return ask, asked
}

// find looks the partition up by what the version names it by.
func (f fetchSlot) find(find finder, version int16) (fsm.PartitionID, int16) {
	if version >= topicIDFetchVersion {
		return find.byID(f.topic.TopicID, f.in.Partition)
	}
	return find.byName(f.topic.Topic, f.in.Partition)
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
		s.limited.Warn("follower fetch rejected on a client listener", "broker", id, "peer", c.peer, "listener", c.listener,
			"fix", "use the same inter.broker.listener.name on all brokers, or add the listener to follower.listeners")
		return kerr.ClusterAuthorizationFailed
	case brokerEpoch < 0:
		return kerr.InvalidRequest
	}
	return nil
}

// fillFetched writes what was read into the answer.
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
	if version < zstdFetchVersion && holdsZstd(r.Records) {
		out.ErrorCode = kerr.UnsupportedCompressionType.Code
		return
	}
	if len(r.Records) > 0 {
		out.RecordBatches = r.Records
	}
}

// fetchCode replaces a code that the version does not know.
func fetchCode(code, version int16) int16 {
	if code == kerr.KafkaStorageError.Code && version < storageErrorVersion {
		return kerr.NotLeaderForPartition.Code
	}
	return code
}

// holdsZstd tells whether any of the batches is compressed with zstd.
func holdsZstd(batches []byte) bool {
	for len(batches) > 0 {
		h, err := recordbatch.Parse(batches)
		if err != nil || h.Size() > int64(len(batches)) {
			return false // the client checks what it reads
		}
		if h.Codec() == recordbatch.CodecZstd {
			return true
		}
		batches = batches[h.Size():]
	}
	return false
}

// untilDraining returns ctx, ended when the server begins to stop: what waits for news answers with what there is.
func (s *Server) untilDraining(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// clamp brings a number of bytes that a client chose into 0..limit.
func clamp(n int32, limit int) int {
	return min(max(int(n), 0), limit, math.MaxInt32)
}
