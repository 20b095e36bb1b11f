package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// Produce, key 0, versions 3 to 13.
//
// Versions 0 to 2 are advertised and end the connection, exactly as in Kafka 4: librdkafka before 2.11 looks for them in the
// table before it compresses, and never sends them. acks is 0, 1 or -1, anything else is INVALID_REQUIRED_ACKS. Each
// partition carries exactly one record batch, or INVALID_RECORD; zstd below version 7 is UNSUPPORTED_COMPRESSION_TYPE. Errors
// are per partition. acks=0 has no answer, so an error with it ends the connection, which makes the client look at its
// metadata again.
//
// Idempotent producers are served. Transactional ones are refused with TRANSACTIONAL_ID_AUTHORIZATION_FAILED, which every
// client treats as final.
//
// From version 8 on the answer names the bad records of a refused batch, so that a client can send the good ones again.
//
// From version 10 on the answer names the leader if this broker is not (KIP-951). Versions 11 and 12 only matter to
// transactions. Version 13 names topics by id, so that records for a topic that was deleted and created again are refused with
// UNKNOWN_TOPIC_ID.
var produceAPI = api{
	key:            0,
	advertised:     versions(0, 13),
	served:         versions(3, 13),
	carriesRecords: true,
	early:          true,
	handle:         handled((*Server).produce),
}

// transactionsRefused is what transactional requests are told where the answer has room for a message.
const transactionsRefused = "this cluster does not support transactions"

// adminClientID is the client id that may write to internal topics, as in Kafka.
const adminClientID = "__admin_client"

// produced is one partition of a Produce request, and its entry in the answer.
type produced struct {
	// topic is the name, empty if the request has only the id and there is no such topic.
	topic   string
	topicID fsm.UUID
	records []byte
	out     *kmsg.ProduceResponseTopicPartition
	// id is set when the partition exists.
	id fsm.PartitionID
	// appended is set when the records are in the log.
	appended *replica.Appended
}

// produce appends, and with acks=-1 waits for the ISR.
func (s *Server) produce(ctx context.Context, c *call, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	find := s.finder()
	resp := newResponse[*kmsg.ProduceResponse](req)
	partitions := prepareProduceResponse(req, resp)
	if code, message := checkProduce(req); code != 0 {
		for _, p := range partitions {
			p.fail(code, message)
		}
	} else {
		for _, p := range partitions {
			s.appendOne(find, c, req, p)
			p.records = nil
		}
	}
	if req.Acks == replica.AcksNone {
		return nil, firstFailure(partitions)
	}
	if req.Acks == replica.AcksAll {
		c.frame.release() // the records are in the log, and waiting for followers must not keep them in memory
		s.awaitReplicated(ctx, partitions, req.TimeoutMillis)
	}
	if resp.Version >= produceHintsVersion {
		s.hintProducers(c.listener, partitions, resp)
	}
	return resp, nil
}

// hintProducers names the leaders of the partitions that this broker does not lead.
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

// prepareProduceResponse fills resp with an entry for each partition of req, and returns them side by side.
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

// checkProduce says what is wrong with the request as a whole.
func checkProduce(req *kmsg.ProduceRequest) (code int16, message string) {
	switch {
	case req.Acks != replica.AcksNone && req.Acks != replica.AcksLeader && req.Acks != replica.AcksAll:
		return kerr.InvalidRequiredAcks.Code, fmt.Sprintf("acks is %d, it can be 0, 1 or -1", req.Acks)
	case req.TransactionID != nil:
		return kerr.TransactionalIDAuthorizationFailed.Code, transactionsRefused
	default:
		return 0, ""
	}
}

// appendOne appends the records of one partition, or says why not.
func (s *Server) appendOne(find finder, c *call, req *kmsg.ProduceRequest, p *produced) {
	id, code := find.byName(p.topic, p.out.Partition)
	if req.Version >= topicIDProduceVersion {
		id, code = find.byID(p.topicID, p.out.Partition)
	}
	if code != 0 {
		p.fail(code, "")
		return
	}
	p.id, p.topic = id, find.name(id.Topic)
	if isInternalTopic(p.topic) && c.header.ClientID != adminClientID {
		p.fail(kerr.InvalidTopicException.Code, "clients do not write to internal topics")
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
	p.appended = &appended
	s.countTraffic(id.Topic, Traffic{BytesIn: int64(len(p.records)), MessagesIn: appended.LastOffset - appended.BaseOffset + 1})
	p.out.BaseOffset = appended.BaseOffset
	p.out.LogAppendTime = appended.LogAppendTimeMs
	p.out.LogStartOffset = appended.LogStartOffset
}

// checkRecords judges what depends on the version of the request; the rest is the partition's to judge.
func checkRecords(records []byte, version int16) (code int16, message string) {
	h, err := recordbatch.Parse(records)
	switch {
	case len(records) == 0:
		return kerr.InvalidRecord.Code, "no record batch"
	case err != nil:
		code, _ := codeOf(err)
		return code, clientMessage(err)
	case h.Size() < int64(len(records)):
		return kerr.InvalidRecord.Code, "more than one record batch"
	case h.IsTransactional():
		return kerr.TransactionalIDAuthorizationFailed.Code, transactionsRefused
	case h.Codec() == recordbatch.CodecZstd && version < zstdProduceVersion:
		return kerr.UnsupportedCompressionType.Code, fmt.Sprintf("zstd needs version %d of Produce", zstdProduceVersion)
	default:
		return 0, ""
	}
}

// produceWaitMax bounds TimeoutMillis, so that a client cannot keep a request open for weeks.
const produceWaitMax = 5 * time.Minute

const (
	// zstdProduceVersion is the first version of Produce whose clients know zstd (KIP-110).
	zstdProduceVersion = 7
	// produceHintsVersion is the first version whose answers say who leads instead (KIP-951).
	produceHintsVersion = 10
	// topicIDProduceVersion is the first version that names topics by id.
	topicIDProduceVersion = 13
)

// awaitReplicated waits until the ISR has what was appended, at most for the request's timeout.
func (s *Server) awaitReplicated(ctx context.Context, partitions []*produced, timeoutMillis int32) {
	var waiting []*produced
	var appended []replica.Appended
	for _, p := range partitions {
		if p.appended != nil {
			waiting = append(waiting, p)
			appended = append(appended, *p.appended)
		}
	}
	if len(waiting) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Duration(max(timeoutMillis, 0))*time.Millisecond, produceWaitMax))
	defer cancel()
	for i, err := range s.config.Replicas.AwaitReplicated(ctx, appended) {
		if err != nil { // the offsets stay in the answer, as in Kafka: the records are in the log
			waiting[i].out.ErrorCode, waiting[i].out.ErrorMessage = s.code(err), messageOf(clientMessage(err))
		}
	}
}

// fail writes an error into the answer.
func (p *produced) fail(code int16, message string) {
	p.out.ErrorCode, p.out.ErrorMessage = code, messageOf(message)
	p.out.BaseOffset, p.out.LogAppendTime, p.out.LogStartOffset = -1, -1, -1
}

// errorRecords lists the records that made a batch unacceptable.
func errorRecords(err error) []kmsg.ProduceResponseTopicPartitionErrorRecord {
	var out []kmsg.ProduceResponseTopicPartitionErrorRecord
	for _, r := range recordbatch.Refused(err) {
		record := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		record.RelativeOffset, record.ErrorMessage = r.Index, messageOf(r.Reason)
		out = append(out, record)
	}
	return out
}

// errProduceUnanswered closes the connection of a producer that wants no answers and must learn of an error.
var errProduceUnanswered = errors.New("a Produce request with acks=0 failed")

// firstFailure returns an error that tells of the first partition that failed.
func firstFailure(partitions []*produced) error {
	for _, p := range partitions {
		if code := p.out.ErrorCode; code != 0 {
			return fmt.Errorf("%w: %s-%d: %w", errProduceUnanswered, cmp.Or(p.topic, p.topicID.String()), p.out.Partition, kerr.ErrorForCode(code))
		}
	}
	return nil
}
