package past

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

type record = *metadatav1.Record

// world writes a history by hand. Each batch is one second after the previous one.
type world struct {
	*Builder
	tb      testing.TB
	epoch   int64
	seconds int64
}

func uuid(n int) []byte { return fmt.Appendf(nil, "%016d", n) }

// newWorld returns a cluster with the active controller 101 and the active brokers 1 to 3.
func newWorld(tb testing.TB, limits Limits) *world {
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID(uuid(1)).String(),
		Lineage:   &metadatav1.LineageID{Number: 1, Uuid: uuid(1)}, NextMetadataOffset: 1,
	})
	if err != nil {
		tb.Fatal(err)
	}
	w := &world{Builder: NewBuilder(limits), tb: tb}
	w.Begin(img)
	w.claim(101, 1)
	for id := range int32(3) {
		w.register(id + 1)
		w.fence(id+1, false)
	}
	return w
}

func (w *world) entry(principal, code string, records ...record) *controllerv1.EntryApplied {
	img := w.Image()
	w.seconds++
	envelope, err := proto.Marshal(&metadatav1.Envelope{Format: fsm.EnvelopeFormat,
		ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(), Batches: []*metadatav1.Batch{{
			TimeMs: w.seconds * 1000, Records: records, Reason: &metadatav1.Reason{Code: code, Text: "of the reason " + code},
			Cause: &metadatav1.Cause{Principal: principal, ClientAddress: "10.0.0.7:41234", RequestKind: "SomeRequest"},
		}}})
	if err != nil {
		w.tb.Fatal(err)
	}
	return &controllerv1.EntryApplied{FirstMetadataOffset: img.NextOffset(), ControllerEpoch: w.epoch, Envelope: envelope}
}

// add appends a batch, and returns the offset of its last record.
func (w *world) add(principal, code string, records ...record) int64 {
	if err := w.Append(w.entry(principal, code, records...)); err != nil {
		w.tb.Fatal(err)
	}
	return w.Image().AppliedOffset()
}

func (w *world) now() *Moment { return w.Timeline().Now() }

func (w *world) at(offset int64) *Moment {
	m, err := w.Timeline().At(offset)
	if err != nil {
		w.tb.Fatal(offset, err)
	}
	return m
}

func (w *world) claim(node int32, epoch int64) int64 {
	w.epoch = epoch
	return w.add("controller", "leadership_won", &metadatav1.Record{Kind: &metadatav1.Record_ControllerClaimed{
		ControllerClaimed: &metadatav1.ControllerClaimed{NodeId: node, DirectoryId: uuid(2), IncarnationId: uuid(3), Nonce: uuid(4)},
	}})
}

func (w *world) register(id int32) int64 {
	return w.add("broker",
		"broker_registered", &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: id, IncarnationId: uuid(int(w.seconds)), BrokerEpoch: w.Image().NextOffset(), Fenced: true,
			Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
		}}})
}

func (w *world) fence(id int32, fenced bool, first ...record) int64 {
	b, _ := w.Image().Broker(id)
	return w.add("controller",
		map[bool]string{true: "session_expired", false: "broker_unfenced"}[fenced], append(first, &metadatav1.Record{
			Kind: &metadatav1.Record_BrokerRegistrationChange{
				BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{BrokerId: id, BrokerEpoch: b.Epoch, Fenced: &fenced},
			},
		})...)
}

// create adds a topic. Its partitions have the replicas [1 2 3], and the leader 1.
func (w *world) create(name string, partitions int32) int64 {
	id := uuid(int(w.seconds))
	records := []record{{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: name, TopicId: id}}}}
	for n := range partitions {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{
			Partition: &metadatav1.Partition{TopicId: id, PartitionId: n, Replicas: []int32{1, 2, 3}, Isr: []int32{1, 2, 3}, Leader: 1},
		}})
	}
	return w.add("User:Alice", "topics_created", records...)
}

func (w *world) change(topic string, n int32, c *metadatav1.PartitionChange) record {
	t, _ := w.Image().TopicByName(topic)
	c.TopicId, c.PartitionId = t.ID().Bytes(), n
	return &metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: c}}
}

func (w *world) isr(topic string, n int32, ids ...int32) record {
	return w.change(topic, n, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: ids}})
}

func (w *world) minISR(topic, value string) int64 {
	return w.add("User:bob",
		"configs_altered", &metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
			ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC,
			ResourceName: topic, Key: "min.insync.replicas", Value: &value,
		}}})
}
