package conformance

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// The transactions write to the topic "tx". Its leader is not their coordinator, so brokers verify and send markers.
const txnCoordinator, txnLeader = 1, 2

// producer is the state of a transactional producer.
type producer struct {
	name  string
	id    int64
	epoch int16
}

// producerChange makes one request differ from the producer's state.
type producerChange struct {
	id    int64
	epoch int16
}

var (
	current      = producerChange{}
	otherID      = producerChange{id: 1000}
	laterEpoch   = producerChange{epoch: 1}
	earlierEpoch = producerChange{epoch: -1}
)

// step returns a step whose request has an exact version. It stores the producer's id and epoch, and removes what
// differs between clusters from the response.
func (p *producer) step(name string, broker int32, request func(id func(string) [16]byte) kmsg.Request) Step {
	return Step{Name: p.name + ": " + name, Broker: broker, Request: request, Hear: func(response kmsg.Response) {
		switch r := response.(type) {
		case *kmsg.InitProducerIDResponse:
			p.hear(&r.ProducerID, r.ProducerEpoch, r.ErrorCode)
		case *kmsg.EndTxnResponse:
			p.hear(&r.ProducerID, r.ProducerEpoch, r.ErrorCode)
		case *kmsg.DescribeTransactionsResponse:
			t := &r.TransactionStates[0]
			t.ProducerID, t.StartTimestamp = t.ProducerID-p.id, min(t.StartTimestamp, 1)
		case *kmsg.ListTransactionsResponse:
			for i := range r.TransactionStates {
				r.TransactionStates[i].ProducerID -= p.id
			}
		case *kmsg.DescribeProducersResponse:
			for i := range r.Topics[0].Partitions[0].ActiveProducers {
				active := &r.Topics[0].Partitions[0].ActiveProducers[i]
				active.ProducerID, active.LastTimestamp = active.ProducerID-p.id, 0
			}
		case *kmsg.ProduceResponse:
			result := &r.Topics[0].Partitions[0]
			result.ErrorMessage, result.LogStartOffset, result.LogAppendTime = nil, 0, 0 // see docs/reference/divergence.md
		case *kmsg.WriteTxnMarkersResponse:
			r.Markers[0].ProducerID -= p.id
		case *kmsg.FetchResponse:
			fetched := &r.Topics[0].Partitions[0]
			fetched.RecordBatches = summarize(fetched.RecordBatches)
			for i := range fetched.AbortedTransactions {
				fetched.AbortedTransactions[i].ProducerID -= p.id
			}
		}
	}}
}

func (p *producer) hear(id *int64, epoch, code int16) {
	if code == 0 && *id >= 0 {
		p.id, p.epoch, *id = *id, epoch, 0
	}
}

// summarize replaces each record batch by four bytes: its offset, producer epoch, attributes and size.
func summarize(records []byte) (summary []byte) {
	for len(records) > 0 {
		h, err := recordbatch.Parse(records)
		if err != nil || h.Size() > int64(len(records)) {
			return append(summary, records...)
		}
		summary, records = append(summary, byte(h.BaseOffset), byte(h.ProducerEpoch),
			byte(h.Attributes), byte(h.Size())), records[h.Size():]
	}
	return summary
}

func (p *producer) fixed(name string, broker int32, request kmsg.Request) Step {
	return p.step(name, broker, func(func(string) [16]byte) kmsg.Request { return request })
}

// as returns a step whose request has the producer's id and epoch, after a change.
func (p *producer) as(c producerChange, name string, broker int32, request func(id int64, epoch int16) kmsg.Request) Step {
	return p.step(name, broker, func(func(string) [16]byte) kmsg.Request { return request(p.id+c.id, p.epoch+c.epoch) })
}

func (p *producer) start(name, id string, timeout time.Duration) Step {
	return p.fixed(name, txnCoordinator, &kmsg.InitProducerIDRequest{
		Version: 5, TransactionalID: &id, TransactionTimeoutMillis: int32(timeout.Milliseconds()),
		ProducerID: -1, ProducerEpoch: -1,
	})
}

func (p *producer) restart(name string, c producerChange, version int16) Step {
	return p.as(c, name, txnCoordinator, func(id int64, epoch int16) kmsg.Request {
		return &kmsg.InitProducerIDRequest{
			Version: version, TransactionalID: &p.name, TransactionTimeoutMillis: 60_000, ProducerID: id, ProducerEpoch: epoch,
		}
	})
}

func (p *producer) add(name string, c producerChange, version int16, topics ...string) Step {
	return p.as(c, name, txnCoordinator, func(id int64, epoch int16) kmsg.Request {
		r := &kmsg.AddPartitionsToTxnRequest{Version: version, TransactionalID: p.name, ProducerID: id, ProducerEpoch: epoch}
		for _, topic := range topics {
			r.Topics = append(r.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: []int32{0}})
		}
		return r
	})
}

func (p *producer) end(name string, c producerChange, version int16, commit bool) Step {
	return p.as(c, name, txnCoordinator, func(id int64, epoch int16) kmsg.Request {
		return &kmsg.EndTxnRequest{Version: version, TransactionalID: p.name, ProducerID: id, ProducerEpoch: epoch, Commit: commit}
	})
}

// batch describes a Produce request with one record.
type batch struct {
	version             int16
	partition, sequence int32
	// plain clears the batch's transactional flag, and anonymous omits the request's transactional id.
	plain, anonymous bool
}

func (p *producer) produce(name string, c producerChange, b batch) Step {
	return p.as(c, name, txnLeader, func(id int64, epoch int16) kmsg.Request {
		options := recordbatch.BuildOptions{Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{
			ID: id, Epoch: epoch, BaseSequence: b.sequence,
		}}
		r := &kmsg.ProduceRequest{Version: b.version, TransactionID: &p.name, Acks: -1, TimeoutMillis: 10_000}
		if b.plain {
			options.Attributes = 0
		}
		if b.anonymous {
			r.TransactionID = nil
		}
		records, _ := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli(), Value: []byte("v")}},
			options) // fails only to compress
		r.Topics = []kmsg.ProduceRequestTopic{
			{Topic: "tx", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.partition, Records: records}}},
		}
		return r
	})
}

func (p *producer) fetch(name string, partition int32, offset int64, isolation int8) Step {
	return p.fixed(name, txnLeader, &kmsg.FetchRequest{Version: 6, ReplicaID: -1,
		MaxBytes: 1 << 20, IsolationLevel: isolation, Topics: []kmsg.FetchRequestTopic{
			{Topic: "tx", Partitions: []kmsg.FetchRequestTopicPartition{
				{Partition: partition, FetchOffset: offset, PartitionMaxBytes: 1 << 20},
			}},
		}})
}

// describe also waits for the markers of the producer's transaction; see isSettled.
func (p *producer) describe(name string) Step {
	return p.fixed(name, txnCoordinator, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.name}})
}

// commitOffset commits an offset of tx-0 for the group "txg". A generation above -1 comes with a member id.
func (p *producer) commitOffset(name string, version int16, generation int32, offset int64) Step {
	return p.step(name, GroupCoordinator, func(id func(string) [16]byte) kmsg.Request {
		r := &kmsg.TxnOffsetCommitRequest{
			Version: version, TransactionalID: p.name, Group: "txg",
			ProducerID: p.id, ProducerEpoch: p.epoch, Generation: generation,
		}
		if generation >= 0 {
			r.MemberID = "m"
		}
		r.Topics = []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: "tx", TopicID: id("tx"), Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
				{Offset: offset, LeaderEpoch: -1},
			}},
		}
		return r
	})
}

func (p *producer) fetchOffset(name string, stable bool) Step {
	return p.fixed(name, GroupCoordinator, &kmsg.OffsetFetchRequest{
		Version: 7, Group: "txg", RequireStable: stable,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "tx", Partitions: []int32{0}}},
	})
}

func transactions() []Step {
	return slices.Concat([]Step{
		fixed("create the topics of transactions", create(false, assigned("tx", []int32{txnLeader}, []int32{txnLeader}),
			assigned("__transaction_state", []int32{txnCoordinator}))),
	}, classicTransactions(&producer{name: "TV1"}), transactionsWithEpochs(&producer{name: "TV2"}))
}

func classicTransactions(p *producer) []Step {
	return slices.Concat([]Step{
		p.start("an empty id", "", time.Minute),
		p.start("a timeout of an hour", p.name, time.Hour),
		p.end("end with an unknown id", current, 4, true),
		p.start("a new id", p.name, time.Minute),
		p.end("commit nothing", current, 4, true),
		p.end("abort nothing", current, 4, false),
		p.add("add an unknown topic", current, 3, "tx", "missing"),
		p.add("add an internal topic", current, 3, "tx", "__consumer_offsets"),
		p.add("add with another producer id", otherID, 3, "tx"),
		p.add("add with another epoch", laterEpoch, 3, "tx"),
		p.add("add with another epoch, old version", laterEpoch, 1, "tx"),
		p.produce("produce without adding", current, batch{version: 11}),
		p.produce("produce without adding, old version", current, batch{version: 10}),
		p.add("add", current, 3, "tx"),
		p.produce("produce without a transactional id", current, batch{version: 11, anonymous: true}),
		p.produce("produce with another producer id", otherID, batch{version: 11}),
		p.produce("produce", current, batch{version: 11}),
		p.produce("produce the same again", current, batch{version: 11}),
		p.produce("produce with a gap", current, batch{version: 11, sequence: 5}),
		p.produce("produce outside the open transaction", current, batch{version: 11, sequence: 1, plain: true}),
		p.produce("produce with another epoch", laterEpoch, batch{version: 11, partition: 1}),
		p.fetch("read committed while open", 0, 0, 1),
		p.fetch("read committed beyond the last stable offset", 0, 1, 1),
		p.fetch("read uncommitted while open", 0, 0, 0),
		p.fixed("describe the producers", txnLeader,
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "tx", Partitions: []int32{0}}}}),
		p.describe("describe while open"),
		p.fixed("list", txnCoordinator,
			&kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1, StateFilters: []string{"Ongoing", "Nonsense"}}),
		p.end("abort", current, 4, false),
		p.describe("describe after the abort"),
		p.end("abort again", current, 4, false),
		p.end("commit after the abort", current, 4, true),
		p.fetch("read committed after the abort", 0, 0, 1),
	}, offsetsInATransaction(p), []Step{
		p.restart("raise the epoch", current, 5),
		p.restart("raise the epoch, repeated", earlierEpoch, 5),
		p.restart("raise a wrong epoch", laterEpoch, 5),
		p.restart("raise a wrong epoch, old version", laterEpoch, 3),
		p.start("a successor", p.name, time.Minute),
		p.end("commit when fenced", earlierEpoch, 4, true),
		p.produce("produce when fenced", earlierEpoch, batch{version: 11}),
	})
}

func offsetsInATransaction(p *producer) []Step {
	steps := []Step{
		p.commitOffset("commit an offset without adding", 4, -1, 1),
		p.commitOffset("commit an offset without adding, old version", 3, -1, 1),
		p.as(current, "add the offsets", txnCoordinator, func(id int64, epoch int16) kmsg.Request {
			return &kmsg.AddOffsetsToTxnRequest{Version: 4, TransactionalID: p.name, ProducerID: id, ProducerEpoch: epoch, Group: "txg"}
		}),
	}
	for _, version := range []int16{4, 6} {
		steps = append(steps,
			p.commitOffset(fmt.Sprint("commit an offset for an unknown group, version ", version), version, 1, 1))
	}
	return append(steps,
		p.commitOffset("commit an offset", 4, -1, 7),
		p.fetchOffset("fetch a pending offset", false),
		p.fetchOffset("fetch a pending offset, stable", true),
		p.end("commit", current, 4, true),
		p.describe("describe after the commit"),
		p.fetchOffset("fetch the offset", true),
	)
}

func transactionsWithEpochs(p *producer) []Step {
	return []Step{
		p.start("a new id", p.name, time.Minute),
		p.end("commit nothing", current, 5, true),
		p.end("abort nothing", current, 5, false),
		p.describe("describe after aborting nothing"),
		p.produce("produce from sequence 5", current, batch{version: 12, partition: 1, sequence: 5}),
		p.produce("produce", current, batch{version: 12, partition: 1}),
		p.commitOffset("commit an offset by topic id", 6, -1, 9),
		p.end("commit with the previous epoch", earlierEpoch, 5, true),
		p.end("commit", current, 5, true),
		p.describe("describe after the commit"),
		p.end("commit, repeated", earlierEpoch, 5, true),
		p.end("abort with the epoch of the commit", earlierEpoch, 5, false),
		p.end("commit nothing after a commit", current, 5, true),
		p.produce("produce with the previous epoch", earlierEpoch, batch{version: 12, partition: 1, sequence: 1}),
		p.fetchOffset("fetch the offset", true),
		p.produce("produce in the next transaction", current, batch{version: 12, partition: 1}),
		p.as(current, "an operator aborts", txnLeader, func(id int64, epoch int16) kmsg.Request {
			return &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{
				{ProducerID: id, ProducerEpoch: epoch, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "tx", Partitions: []int32{1}}}},
			}}
		}),
		p.end("abort", current, 5, false),
		p.describe("describe after the abort"),
		p.fetch("read committed", 1, 0, 1),
	}
}
