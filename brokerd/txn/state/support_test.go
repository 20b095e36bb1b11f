package state

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var testStart = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// testBudget counts bytes, and refuses them in the accounts that are marked as full.
type testBudget struct {
	used [Accounts]int
	full [Accounts]bool
}

func (b *testBudget) Allows(a Account, _ int) bool { return !b.full[a] }

func (b *testBudget) Add(a Account, bytes int) { b.used[a] += bytes }

func newSenders() *shard.Senders { return shard.NewSenders(1 << 20) }

// testConfig stores every group in the last partition of the topic "offsets".
func testConfig(b Budget, coordinatorEpoch int32, senders *shard.Senders) Config {
	return Config{
		Budget: b, CoordinatorEpoch: coordinatorEpoch, Late: senders.Late,
		OffsetsTopic: "offsets", GroupPartition: func(_ string, partitions int32) int32 { return partitions - 1 },
	}
}

func fold(tb testing.TB, img *fsm.Image, records ...*metadatav1.Record) *fsm.Image {
	tb.Helper()
	img, err := fsm.Advance(img, []*metadatav1.Batch{{Records: records}}, 0)
	if err != nil {
		tb.Fatal(err)
	}
	return img
}

// testImage has one broker, and the topics a and b with two partitions each.
func testImage(tb testing.TB) *fsm.Image {
	tb.Helper()
	id := fsm.UUID{0xc1}
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: id.String(), Lineage: &metadatav1.LineageID{Number: 1, Uuid: id.Bytes()}, NextMetadataOffset: 1,
	})
	if err != nil {
		tb.Fatal(err)
	}
	img = fold(tb,
		img, &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: 1, IncarnationId: id.Bytes(), BrokerEpoch: img.NextOffset(), Fenced: true,
		}}})
	return withTopic(tb, withTopic(tb, img, "a", 2), "b", 2)
}

// withTopic creates a topic. Topic ids ascend in the order of creation.
func withTopic(tb testing.TB, img *fsm.Image, name string, partitions int32) *fsm.Image {
	tb.Helper()
	id := fsm.UUID{0x70, byte(img.NextOffset() >> 8), byte(img.NextOffset())}
	records := []*metadatav1.Record{{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: name, TopicId: id.Bytes()}}}}
	for i := range partitions {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Bytes(), PartitionId: i, Replicas: []int32{1}, EligibleLeaderReplicas: []int32{1}, Leader: -1,
		}}})
	}
	return fold(tb, img, records...)
}

func initRequest(id string, p producer) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		Version: 5, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: p.id, ProducerEpoch: p.epoch,
	}
}

func addRequest(id string, p producer, partitions ...partition) *kmsg.AddPartitionsToTxnRequest {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch}
	for _, each := range partitions {
		req.Topics = append(req.Topics,
			kmsg.AddPartitionsToTxnRequestTopic{Topic: each.topic, Partitions: []int32{each.id.Partition}})
	}
	return req
}

func verifyRequest(id string, p producer, add bool, partitions ...partition) *VerifyRequest {
	req := &VerifyRequest{Verification: Verification{TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch, Add: add}}
	for _, each := range partitions {
		req.Partitions = append(req.Partitions, each.id)
	}
	return req
}

func endRequest(id string, p producer, commit, tv2 bool) *kmsg.EndTxnRequest {
	req := &kmsg.EndTxnRequest{Version: 4, TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	if tv2 {
		req.Version = 5
	}
	return req
}

// idleRecord is the record of an id without a transaction.
func idleRecord(id string, p producer, now time.Time) machine.Record {
	st := noRecord
	st.phase, st.timeoutMs, st.updatedMs = empty, 60_000, now.UnixMilli()
	st.setCurrent(p)
	return encode(id, &st)
}
