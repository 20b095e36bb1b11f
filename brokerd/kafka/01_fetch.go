package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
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
	f := newFetchCall(c, req)
	// 1. A follower's fetch acknowledges records, so only a broker may send one.
	if f.ask.IsFollower() && !f.admitFollower(req) {
		return f.resp, nil
	}
	// 2. A session stores the changed positions (fetchsession.go). That precedes the quota, because a client sends each
	// position only once.
	f.resp.ErrorCode = f.updateSession(req)
	// 3. The consumer's quota lowers the byte limit, or leaves the response empty (quota.go).
	if !c.conn.limitFetch(&f.ask) || f.resp.ErrorCode != 0 {
		return f.resp, nil
	}
	// 4. Choose between buffers and sendfile (fetchrecords.go).
	c.conn.prepareRecords(&f.ask, req.Version)
	// 5. Read the partitions, and wait if they have too few records (fetch.go and session.go in package replica).
	results := f.read(req)
	// 6. Fill in the response. conn.write sends it (response.go).
	f.fill(results)
	return f.resp, nil
}

// fetchCall holds what the steps of a Fetch share. It does not refer to the decoded request, so that a large one can be
// garbage collected while the fetch waits.
type fetchCall struct {
	*call
	ask       replica.FetchRequest
	rack      string
	isolation int8
	// refused has the partitions of a session that are not read.
	refused []refusedPartition
	resp    *kmsg.FetchResponse
	// outs has the entry of resp for each result of read.
	outs []*kmsg.FetchResponseTopicPartition
}

// newFetchCall converts a request, except for its partitions.
func newFetchCall(c *call, req *kmsg.FetchRequest) fetchCall {
	// Topics without partitions would only hold memory while the fetch waits.
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Partitions) == 0 })
	maxBytes := min(max(int(req.MaxBytes), 0), c.server.limits.FetchBytesMax)
	ask := replica.FetchRequest{
		ReplicaID:     req.ReplicaID,
		ReplicaEpoch:  -1,
		MaxWait:       min(time.Duration(max(req.MaxWaitMillis, 0))*time.Millisecond, fetchWaitMax),
		MinBytes:      min(max(int(req.MinBytes), 0), maxBytes),
		MaxBytes:      maxBytes,
		ReadCommitted: req.IsolationLevel == 1,
	}
	if req.Version >= replicaStateVersion {
		ask.ReplicaID, ask.ReplicaEpoch = req.ReplicaState.ID, req.ReplicaState.Epoch
		ask.EndPolls = replica.IsEndPolls(req)
	}
	if ask.ReplicaID < 0 {
		ask.AnyReplica = ask.ReplicaID == debuggingReplicaID
		ask.ReplicaID, ask.ReplicaEpoch = replica.ConsumerReplicaID, -1
	}
	resp := newResponse[*kmsg.FetchResponse](req)
	resp.Topics = []kmsg.FetchResponseTopic{}
	return fetchCall{call: c, ask: ask, rack: req.Rack, isolation: req.IsolationLevel, resp: resp}
}

// admitFollower reports whether a request that claims to come from a follower is served. If not, it fills the response.
func (f *fetchCall) admitFollower(req *kmsg.FetchRequest) bool {
	code := f.authorizeFollower()
	if code != 0 {
		f.conn.closeSession()
	} else {
		refusal := f.checkFollower(f.ask.ReplicaID, f.ask.ReplicaEpoch)
		if refusal == nil {
			return true
		}
		code, f.resp.ErrorCode = refusal.Code, refusal.Code
	}
	f.listRequested(req, func(topicKey, *kmsg.FetchRequestTopicPartition) int16 { return code })
	return false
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
func (c *call) checkFollower(id int32, brokerEpoch int64) *kerr.Error {
	switch s := c.server; {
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

// read returns the results of the fetch, and adds an entry to the response for each. With a session, these are the
// partitions that have changed. Without one, they are those of req.
func (f *fetchCall) read(req *kmsg.FetchRequest) []replica.FetchResult {
	s, c := f.server, f.conn
	f.ask.Idle = c.fetching.begin(&s.counters, f.ask.IsFollower())
	if !f.ask.IsFollower() && s.config.FollowerReads && req.Version >= rackFetchVersion {
		f.ask.AnyReplica, f.ask.Near = true, s.near(f.rack, f.listener)
	}
	ctx, yielded := yieldMemory(c.polling, f.frame)
	defer yielded()
	if c.session != nil {
		results := c.session.partitions.Fetch(ctx, f.ask)
		f.listChanged(results)
		return results
	}
	find := f.finder()
	f.listRequested(req, func(topic topicKey, in *kmsg.FetchRequestTopicPartition) int16 {
		return f.addPosition(find, topic, in)
	})
	if len(f.outs) == 0 && !f.ask.EndPolls {
		return nil
	}
	return s.config.Replicas.Fetch(ctx, f.ask)
}

// addPosition looks up a partition of the request and adds it to f.ask, or returns its error code.
func (f *fetchCall) addPosition(find finder, topic topicKey, in *kmsg.FetchRequestTopicPartition) int16 {
	find.asBroker = f.ask.IsFollower()
	id, code := find.byKey(topic, in.Partition, f.resp.Version >= topicIDFetchVersion)
	if code != 0 {
		f.ask.MaxWait = 0 // report errors at once; the sender's metadata may be newer than ours
		return code
	}
	f.ask.Partitions = append(f.ask.Partitions, replica.DecodePosition(in, id, f.ask.ReplicaID))
	if len(f.ask.Partitions) > find.img.NumPartitions() {
		f.ask.MaxWait = 0 // the request has duplicates; do not let it hold memory while waiting
	}
	return 0
}

// listRequested adds an entry to the response for each partition of req. Those without an error code go to f.outs.
func (f *fetchCall) listRequested(req *kmsg.FetchRequest, code func(topicKey, *kmsg.FetchRequestTopicPartition) int16) {
	f.resp.Topics = make([]kmsg.FetchResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		outs := make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			in := &t.Partitions[j]
			if outs[j] = f.newEntry(in.Partition, code(topicKey{t.Topic, t.TopicID}, in)); outs[j].ErrorCode == 0 {
				f.outs = append(f.outs, &outs[j])
			}
		}
		f.resp.Topics[i] = kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: outs}
	}
}

// newEntry returns a response entry without records. The records are empty rather than null, because librdkafka
// rejects a length of -1.
func (f *fetchCall) newEntry(partition int32, code int16) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition, p.ErrorCode = partition, code
	p.HighWatermark, p.LastStableOffset, p.LogStartOffset = -1, -1, -1
	p.RecordBatches = []byte{}
	if f.isolation != 0 || code != 0 {
		p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	return p
}

// fill copies the results into their entries. It names a better broker where this one does not serve a partition,
// except in a follower's session.
func (f *fetchCall) fill(results []replica.FetchResult) {
	s, hints := f.server, f.server.leaderHints(f.listener)
	hinted := f.resp.Version >= fetchHintsVersion && (!f.ask.IsFollower() || f.conn.session == nil)
	for i := range results {
		r, out := &results[i], f.outs[i]
		f.fillEntry(out, r)
		s.countFetched(r.ID.Topic, f.ask.ReplicaID, r.Size())
		if f.ask.AnyReplica && f.rack != "" {
			s.returnToLeader(out, r)
		}
		if hinted {
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = hints.of(r.ID, out.ErrorCode)
		}
	}
	for _, n := range hints.nodes {
		b := kmsg.FetchResponseBroker{NodeID: n.id, Host: n.host, Port: n.port, Rack: n.rack}
		f.resp.Brokers = append(f.resp.Brokers, b)
	}
	if !f.ask.IsFollower() {
		s.countByRack(f.rack, f.conn.records.size)
	}
}

func (f *fetchCall) fillEntry(out *kmsg.FetchResponseTopicPartition, r *replica.FetchResult) {
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = r.HighWatermark, r.LastStableOffset, r.LogStartOffset
	switch {
	case r.Err != nil:
		out.ErrorCode = f.server.code(r.Err)
		if out.ErrorCode == kerr.KafkaStorageError.Code && f.resp.Version < storageErrorVersion {
			out.ErrorCode = kerr.NotLeaderForPartition.Code
		}
	case r.Diverging != nil:
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = r.Diverging.Epoch, r.Diverging.EndOffset
	case r.Redirect != nil:
		out.PreferredReadReplica = *r.Redirect
		f.server.counters.racks.toFollower.Add(1)
	default:
		f.conn.records.put(out, r)
		out.AbortedTransactions = slices.Grow(out.AbortedTransactions, len(r.Aborted))
		for _, a := range r.Aborted {
			txn := kmsg.NewFetchResponseTopicPartitionAbortedTransaction()
			txn.ProducerID, txn.FirstOffset = a.ProducerID, a.FirstOffset
			out.AbortedTransactions = append(out.AbortedTransactions, txn)
		}
		if f.resp.Version < zstdFetchVersion && len(r.Records) > 0 {
			f.reportZstd(r, f.resp.Version)
		}
	}
}

// reportZstd tells `skiff doctor` of a result that begins with zstd. The client still gets the result, because some
// read zstd without announcing that. The others stop at the batch and fetch it again, so it is then the first.
func (c *call) reportZstd(result *replica.FetchResult, version int16) {
	if h, err := recordbatch.Parse(result.Records); err == nil && h.Codec() == recordbatch.CodecZstd {
		c.conn.refuse("a consumer gets zstd, but has not announced that it reads zstd",
			"topic", topicName(c.server.config.Image(), result.ID.Topic),
			"fetch_version", version, "client_id", c.header.ClientID,
			"fix", "if that consumer fails, upgrade it, or write the topic with another compression.type")
	}
}
