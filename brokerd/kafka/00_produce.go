package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Produce, key 0, versions 3 to 13: appends one record batch to each listed partition.
//
// Errors are per partition. With acks=0 there is no response, so an error closes the connection, which makes the client
// refresh its metadata. The first batch of a transaction in a partition waits until the coordinator has verified it;
// see [Server.appendTransactional].
//
// By version:
//
//   - 0 to 2 are advertised but not served, as in Kafka 4. librdkafka before 2.11 disables compression unless it sees
//     them.
//   - 7 allows zstd (KIP-110).
//   - 8 lists the invalid records of a rejected batch, so that the client can resend the others (KIP-467).
//   - 10 adds leader hints (KIP-951).
//   - 11 has the error TRANSACTION_ABORTABLE, and 12 adds the partitions to the transaction (KIP-890).
//   - 13 identifies topics by id, so records for a deleted topic cannot land in a new topic with the same name.
var produceAPI = api{
	key:            0,
	advertised:     versions(0, 13),
	served:         versions(3, 13),
	carriesRecords: true,
	early:          true,
	guard:          guard{topics: authorizer.Write, transactions: authorizer.Write},
	handle:         handled((*Server).produce),
}

// adminClientID is the client id that may write to __consumer_offsets, as in Kafka.
const adminClientID = "__admin_client"

// produced pairs one partition of a Produce request with its response entry.
type produced struct {
	// topic is the topic name. It is empty if the request has an unknown topic id.
	topic   string
	topicID fsm.UUID
	records []byte
	// header belongs to records. It is zero if that cannot be parsed, and malformed is then the error.
	header    recordbatch.Header
	malformed error
	out       *kmsg.ProduceResponseTopicPartition
	// awaitRoleUntil is the same for all partitions of a request, so their waits do not add up.
	awaitRoleUntil time.Time
	// id is set when the partition exists.
	id fsm.PartitionID
	// verification allows a transactional batch to open its transaction.
	verification partlog.Verification
	// appended is set when the records are in the log.
	appended *replica.Appended
}

// produce appends the records, and waits for the disk in durable partitions and for the ISR if acks=-1.
func (s *Server) produce(ctx context.Context, c *call, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	if c.conn.usage.delayed && req.Acks != replica.AcksNone && c.conn.abandoned() {
		c.conn.cancelUsage()
		return nil, errGone // the client has timed out and sends the records again
	}
	resp := newResponse[*kmsg.ProduceResponse](req)
	partitions := prepareProduceResponse(req, resp)
	s.appendAll(ctx, c, req, partitions)
	for _, p := range partitions {
		p.records = nil
	}
	c.frame.releaseBytes()                             // the records are in the log; free them before any wait
	acks, timeoutMillis := req.Acks, req.TimeoutMillis // complete must not keep req and its records alive
	if acks == replica.AcksNone {
		err := firstFailure(partitions)
		if err != nil {
			c.conn.reportErrors(c.header, subject{denial: c.rights.Denial}, resp)
		}
		return nil, err
	}
	complete := func(ctx context.Context) {
		s.awaitFlushed(ctx, partitions)
		if acks == replica.AcksAll {
			s.awaitReplicated(ctx, partitions, timeoutMillis)
		}
		if resp.Version >= produceHintsVersion {
			s.hintProducers(c.listener, partitions, resp)
		}
	}
	if mayPipeline(acks, partitions, resp) {
		c.conn.complete = complete
		return resp, nil
	}
	defer c.conn.usage.excludeWait(time.Now())
	complete(ctx)
	return resp, nil
}

// mayPipeline reports whether the next request may be appended while this one waits.
//
// With acks=all, every batch must be idempotent. A leader change can fail all pending requests and still keep their
// records, and the retries of a plain producer would then write A B C A B C. With acks=1, a request waits only for the
// disk, and a leader change does not fail it.
//
// The response must also be small, and one with errors or empty topics can hold any number of long names.
func mayPipeline(acks int16, partitions []*produced, resp *kmsg.ProduceResponse) bool {
	all := acks == replica.AcksAll
	return (all || slices.ContainsFunc(partitions, (*produced).durable)) && len(partitions) <= pipelinePartitionsMax &&
		!slices.ContainsFunc(partitions, func(p *produced) bool { return p.appended == nil || all && !p.header.IsIdempotent() }) &&
		!slices.ContainsFunc(resp.Topics, func(t kmsg.ProduceResponseTopic) bool { return len(t.Partitions) == 0 })
}

// hintProducers adds leader hints for the partitions that have a new leader or a new leader epoch.
func (s *Server) hintProducers(listener string, partitions []*produced, resp *kmsg.ProduceResponse) {
	hints := s.leaderHints(listener)
	for _, p := range partitions {
		failedIn := int32(math.MaxInt32)
		if p.appended != nil {
			failedIn = p.appended.LeaderEpoch
		}
		p.out.CurrentLeader.LeaderID, p.out.CurrentLeader.LeaderEpoch = hints.after(failedIn, p.id, p.out.ErrorCode)
	}
	for _, n := range hints.nodes {
		b := kmsg.NewProduceResponseBroker()
		b.NodeID, b.Host, b.Port, b.Rack = n.id, n.host, n.port, n.rack
		resp.Brokers = append(resp.Brokers, b)
	}
}

// prepareProduceResponse adds an entry to resp for each partition of req, and returns the pairs.
func prepareProduceResponse(req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse) []*produced {
	var all []*produced
	until := time.Now().Add(roleWaitMax)
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := kmsg.NewProduceResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			out.Partitions[j] = kmsg.NewProduceResponseTopicPartition()
			out.Partitions[j].Partition = p.Partition
			one := &produced{topic: t.Topic, topicID: t.TopicID, records: p.Records, out: &out.Partitions[j], awaitRoleUntil: until}
			if h, err := recordbatch.Parse(p.Records); err != nil {
				one.malformed = err
			} else {
				one.header = h
			}
			all = append(all, one)
		}
		resp.Topics[i] = out
	}
	return all
}

// appendAll appends the records of all partitions, and fills in their response entries.
func (s *Server) appendAll(ctx context.Context, c *call, req *kmsg.ProduceRequest, partitions []*produced) {
	if code, message := c.checkProduce(req, partitions); code != 0 {
		for _, p := range partitions {
			p.fail(code, message)
		}
		return
	}
	find := c.finder()
	var transactional []*produced
	for _, p := range partitions {
		if code, message := p.check(find, req.Version); code != 0 {
			p.fail(code, message)
		} else if p.header.IsTransactional() {
			transactional = append(transactional, p)
		} else if err := s.appendOne(req, p); err != nil {
			s.failAppend(req, p, err)
		}
	}
	if len(transactional) > 0 {
		s.appendTransactional(ctx, c, req, transactional)
	}
}

// checkProduce validates what applies to all partitions.
func (c *call) checkProduce(req *kmsg.ProduceRequest, partitions []*produced) (code int16, message string) {
	switch {
	case req.Acks != replica.AcksNone && req.Acks != replica.AcksLeader && req.Acks != replica.AcksAll:
		return kerr.InvalidRequiredAcks.Code, fmt.Sprintf("invalid acks %d, expected 0, 1 or -1", req.Acks)
	case !c.open:
		return kerr.NotLeaderForPartition.Code, ""
	default:
		return c.checkTransaction(req, partitions)
	}
}

// check authorizes and resolves the partition, and checks that the client may send these records to it.
func (p *produced) check(find finder, version int16) (code int16, message string) {
	id, code := p.find(find, version)
	if code != 0 {
		return code, ""
	}
	p.id, p.topic = id, find.name(id.Topic)
	if fsm.IsInternalTopic(p.topic) &&
		(find.call.header.ClientID != adminClientID || p.topic != fsm.OffsetsTopic || p.header.IsTransactional()) {
		return kerr.InvalidTopicException.Code, "clients may not write to internal topics"
	}
	return p.checkRecords(version)
}

// appendOne appends the records of one partition. After a success, it fills in the response entry.
func (s *Server) appendOne(req *kmsg.ProduceRequest, p *produced) error {
	appended, err := s.config.Replicas.Append(p.id, p.records, replica.AppendOptions{
		Acks: req.Acks, LeaderEpoch: -1, Verification: p.verification, AwaitRoleUntil: p.awaitRoleUntil,
	})
	if err != nil {
		return err
	}
	p.appended = &appended
	s.countTraffic(p.id.Topic,
		Traffic{BytesIn: int64(len(p.records)), MessagesIn: appended.LastOffset - appended.BaseOffset + 1})
	p.out.BaseOffset = appended.BaseOffset
	p.out.LogAppendTime = appended.LogAppendTimeMs
	p.out.LogStartOffset = appended.LogStartOffset
	return nil
}

// failAppend fills in the response entry of records that the replica has refused.
func (s *Server) failAppend(req *kmsg.ProduceRequest, p *produced, err error) {
	code := s.code(err)
	if code == kerr.TransactionAbortable.Code && req.Version < abortableProduceVersion {
		code = kerr.InvalidTxnState.Code
	}
	p.fail(code, clientMessage(err))
	p.out.ErrorRecords = errorRecords(err)
}

// find looks up the partition by topic id or name, depending on the version.
func (p *produced) find(find finder, version int16) (fsm.PartitionID, int16) {
	if version >= topicIDProduceVersion {
		return find.byID(p.topicID, p.out.Partition)
	}
	return find.byName(p.topic, p.out.Partition)
}

// checkRecords checks the rules of the Produce API. The replica validates the contents of the batch.
func (p *produced) checkRecords(version int16) (code int16, message string) {
	switch h := &p.header; {
	case len(p.records) == 0:
		return kerr.InvalidRecord.Code, "the request has no record batch for this partition"
	case p.malformed != nil:
		code, _ := codeOf(p.malformed)
		return code, clientMessage(p.malformed)
	case h.Size() < int64(len(p.records)):
		return kerr.InvalidRecord.Code, "the request has more than one record batch for this partition"
	case h.IsTransactional() && (h.ProducerID < 0 || h.ProducerEpoch < 0 || h.BaseSequence < 0):
		return kerr.InvalidRecord.Code, "a transactional batch needs a producer id, a producer epoch and a sequence number"
	case h.Codec() == recordbatch.CodecZstd && version < zstdProduceVersion:
		return kerr.UnsupportedCompressionType.Code, fmt.Sprintf("zstd requires Produce version %d or later",
			zstdProduceVersion)
	default:
		return 0, ""
	}
}

// roleWaitMax is how long a request waits for the metadata that makes this broker the leader. It is the shortest
// backoff of the common clients, so a wait that succeeds is never worse than an error.
const roleWaitMax = 100 * time.Millisecond

// produceWaitMax bounds TimeoutMillis, so that a client cannot keep a request open for weeks.
const produceWaitMax = 5 * time.Minute

const (
	// zstdProduceVersion is the first version that allows zstd (KIP-110).
	zstdProduceVersion = 7
	// produceHintsVersion is the first version with leader hints (KIP-951).
	produceHintsVersion = 10
	// topicIDProduceVersion is the first version that names topics by id.
	topicIDProduceVersion = 13
)

// durable reports whether the records were appended to a durable partition.
func (p *produced) durable() bool { return p.appended != nil && p.appended.Durable }

// awaitFlushed waits until the records of durable partitions are on this broker's disk. As in Kafka, the request's
// timeout does not apply to that.
func (s *Server) awaitFlushed(ctx context.Context, partitions []*produced) {
	if slices.ContainsFunc(partitions, (*produced).durable) {
		s.awaitAppends(ctx, partitions, produceWaitMax, s.config.Replicas.AwaitFlushed)
	}
}

// awaitReplicated waits until the ISR has the appended records or the request times out.
func (s *Server) awaitReplicated(ctx context.Context, partitions []*produced, timeoutMillis int32) {
	timeout := min(time.Duration(max(timeoutMillis, 0))*time.Millisecond, produceWaitMax)
	s.awaitAppends(ctx, partitions, timeout, s.config.Replicas.AwaitReplicated)
}

// awaitAppends calls await with the appends that have not failed, and puts its errors into the response.
func (s *Server) awaitAppends(ctx context.Context, partitions []*produced, timeout time.Duration, await func(context.Context, []replica.Appended) []error) {
	var waiting []*produced
	var appended []replica.Appended
	for _, p := range partitions {
		if p.appended != nil && p.out.ErrorCode == 0 {
			waiting = append(waiting, p)
			appended = append(appended, *p.appended)
		}
	}
	if len(waiting) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for i, err := range await(ctx, appended) {
		if err != nil { // as in Kafka, keep the offsets in the response: the records are in the log
			waiting[i].out.ErrorCode, waiting[i].out.ErrorMessage = s.code(err), messageOf(clientMessage(err))
		}
	}
}

func (p *produced) fail(code int16, message string) {
	p.out.ErrorCode, p.out.ErrorMessage = code, messageOf(message)
	p.out.BaseOffset, p.out.LogAppendTime, p.out.LogStartOffset = -1, -1, -1
}

// errorRecords lists the invalid records of a rejected batch.
func errorRecords(err error) []kmsg.ProduceResponseTopicPartitionErrorRecord {
	var out []kmsg.ProduceResponseTopicPartitionErrorRecord
	for _, r := range recordbatch.Refused(err) {
		record := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		record.RelativeOffset, record.ErrorMessage = r.Index, messageOf(r.Reason)
		out = append(out, record)
	}
	return out
}

// errProduceUnanswered closes the connection, which is the only way to report an error with acks=0.
var errProduceUnanswered = errors.New("a Produce request with acks=0 failed")

// firstFailure returns an error for the first partition that failed, or nil.
func firstFailure(partitions []*produced) error {
	for _, p := range partitions {
		if code := p.out.ErrorCode; code != 0 {
			return fmt.Errorf("%w: %s-%d: %w",
				errProduceUnanswered, cmp.Or(p.topic, p.topicID.String()), p.out.Partition, kerr.ErrorForCode(code))
		}
	}
	return nil
}
