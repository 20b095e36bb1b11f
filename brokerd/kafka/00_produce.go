package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Produce, key 0, versions 3 to 13: appends one record batch to each listed partition.
//
// Errors are per partition. With acks=0 there is no response, so an error closes the connection, which makes the client
// refresh its metadata. Idempotent producers are supported. Transactional ones get
// TRANSACTIONAL_ID_AUTHORIZATION_FAILED, which clients do not retry.
//
// By version:
//
//   - 0 to 2 are advertised but not served, as in Kafka 4. librdkafka before 2.11 disables compression unless it sees
//     them.
//   - 7 allows zstd (KIP-110).
//   - 8 lists the invalid records of a rejected batch, so that the client can resend the others (KIP-467).
//   - 10 adds leader hints (KIP-951).
//   - 11 and 12 affect only transactions.
//   - 13 identifies topics by id, so records for a deleted topic cannot land in a new topic with the same name.
var produceAPI = api{
	key:            0,
	advertised:     versions(0, 13),
	served:         versions(3, 13),
	carriesRecords: true,
	early:          true,
	guard:          guard{topics: authorizer.Write},
	handle:         handled((*Server).produce),
}

// transactionsRefused is the error message for transactional requests.
const transactionsRefused = "this cluster does not support transactions"

// adminClientID is the client id that may write to internal topics, as in Kafka.
const adminClientID = "__admin_client"

// produced pairs one partition of a Produce request with its response entry.
type produced struct {
	// topic is the topic name. It is empty if the request has an unknown topic id.
	topic   string
	topicID fsm.UUID
	records []byte
	out     *kmsg.ProduceResponseTopicPartition
	// id is set when the partition exists.
	id fsm.PartitionID
	// appended is set when the records are in the log.
	appended *replica.Appended
	// idempotent is set if the appended batch has a producer id and a sequence number.
	idempotent bool
}

// produce appends the records, and waits for the disk in durable partitions and for the ISR if acks=-1.
func (s *Server) produce(ctx context.Context, c *call, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	find := c.finder()
	resp := newResponse[*kmsg.ProduceResponse](req)
	partitions := prepareProduceResponse(req, resp)
	if code, message := checkProduce(req); code != 0 {
		for _, p := range partitions {
			p.fail(code, message)
			p.records = nil
		}
	} else {
		for _, p := range partitions {
			s.appendOne(find, c, req, p)
			p.records = nil
		}
	}
	c.frame.releaseBytes()                             // the records are in the log; free them before any wait
	acks, timeoutMillis := req.Acks, req.TimeoutMillis // complete must not keep req and its records alive
	if acks == replica.AcksNone {
		return nil, firstFailure(partitions)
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
		!slices.ContainsFunc(partitions, func(p *produced) bool { return p.appended == nil || all && !p.idempotent }) &&
		!slices.ContainsFunc(resp.Topics, func(t kmsg.ProduceResponseTopic) bool { return len(t.Partitions) == 0 })
}

// hintProducers adds leader hints for the partitions that this broker does not lead.
func (s *Server) hintProducers(listener string, partitions []*produced, resp *kmsg.ProduceResponse) {
	hints := s.leaderHints(listener)
	for _, p := range partitions {
		p.out.CurrentLeader.LeaderID, p.out.CurrentLeader.LeaderEpoch = hints.of(p.id, p.out.ErrorCode)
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
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := kmsg.NewProduceResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			out.Partitions[j] = kmsg.NewProduceResponseTopicPartition()
			out.Partitions[j].Partition = p.Partition
			all = append(all, &produced{topic: t.Topic, topicID: t.TopicID, records: p.Records, out: &out.Partitions[j]})
		}
		resp.Topics[i] = out
	}
	return all
}

// checkProduce validates the fields that apply to all partitions.
func checkProduce(req *kmsg.ProduceRequest) (code int16, message string) {
	switch {
	case req.Acks != replica.AcksNone && req.Acks != replica.AcksLeader && req.Acks != replica.AcksAll:
		return kerr.InvalidRequiredAcks.Code, fmt.Sprintf("invalid acks %d, expected 0, 1 or -1", req.Acks)
	case req.TransactionID != nil:
		return kerr.TransactionalIDAuthorizationFailed.Code, transactionsRefused
	default:
		return 0, ""
	}
}

// appendOne appends the records of one partition and fills in its response entry.
func (s *Server) appendOne(find finder, c *call, req *kmsg.ProduceRequest, p *produced) {
	id, code := p.find(find, req.Version)
	if code != 0 {
		p.fail(code, "")
		return
	}
	p.id, p.topic = id, find.name(id.Topic)
	if isInternalTopic(p.topic) && c.header.ClientID != adminClientID {
		p.fail(kerr.InvalidTopicException.Code, "clients may not write to internal topics")
		return
	}
	if code, message := checkRecords(p.records, req.Version); code != 0 {
		p.fail(code, message)
		return
	}
	appended, err := s.config.Replicas.Append(id, p.records, replica.AppendOptions{Acks: req.Acks, LeaderEpoch: -1})
	if err != nil {
		p.fail(s.code(err), clientMessage(err))
		p.out.ErrorRecords = errorRecords(err)
		return
	}
	h, err := recordbatch.Parse(p.records)
	p.appended, p.idempotent = &appended, err == nil && h.IsIdempotent()
	s.countTraffic(id.Topic, Traffic{BytesIn: int64(len(p.records)), MessagesIn: appended.LastOffset - appended.BaseOffset + 1})
	p.out.BaseOffset = appended.BaseOffset
	p.out.LogAppendTime = appended.LogAppendTimeMs
	p.out.LogStartOffset = appended.LogStartOffset
}

// find looks up the partition by topic id or name, depending on the version.
func (p *produced) find(find finder, version int16) (fsm.PartitionID, int16) {
	if version >= topicIDProduceVersion {
		return find.byID(p.topicID, p.out.Partition)
	}
	return find.byName(p.topic, p.out.Partition)
}

// checkRecords checks the rules of the Produce API. The replica validates the contents of the batch.
func checkRecords(records []byte, version int16) (code int16, message string) {
	h, err := recordbatch.Parse(records)
	switch {
	case len(records) == 0:
		return kerr.InvalidRecord.Code, "the request has no record batch for this partition"
	case err != nil:
		code, _ := codeOf(err)
		return code, clientMessage(err)
	case h.Size() < int64(len(records)):
		return kerr.InvalidRecord.Code, "the request has more than one record batch for this partition"
	case h.IsTransactional():
		return kerr.TransactionalIDAuthorizationFailed.Code, transactionsRefused
	case h.Codec() == recordbatch.CodecZstd && version < zstdProduceVersion:
		return kerr.UnsupportedCompressionType.Code, fmt.Sprintf("zstd requires Produce version %d or later", zstdProduceVersion)
	default:
		return 0, ""
	}
}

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
			return fmt.Errorf("%w: %s-%d: %w", errProduceUnanswered, cmp.Or(p.topic, p.topicID.String()), p.out.Partition, kerr.ErrorForCode(code))
		}
	}
	return nil
}
