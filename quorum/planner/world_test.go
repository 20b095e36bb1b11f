package planner_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// world builds an image with the controller's decisions.
type world struct {
	tb    testing.TB
	img   *fsm.Image
	env   *controller.Env
	racks map[int32]string
}

func newWorld(tb testing.TB) *world {
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId:          fsm.UUID{0xcc, 1}.String(),
		Lineage:            &metadatav1.LineageID{Number: 1, Uuid: fsm.UUID{0xaa, 1}.Bytes()},
		NextMetadataOffset: 1,
	})
	if err != nil {
		tb.Fatal(err)
	}
	return &world{tb: tb, img: img, racks: map[int32]string{}, env: &controller.Env{
		Now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), Rand: rand.New(rand.NewPCG(1, 2)),
		Limits: controller.DefaultLimits(), Defaults: controller.KafkaDefaults(),
		SoftState: controller.SoftState{Liveness: controller.NewLiveness(9*time.Second, controller.LongSessionTimeout)},
	}}
}

// apply folds batches. There must be some, because a refused request has none.
func (w *world) apply(batches []*metadatav1.Batch) {
	w.tb.Helper()
	img, _, err := fsm.FoldBatches(w.img, batches, 0)
	if err != nil || len(batches) == 0 {
		w.tb.Fatalf("fold %d batches: %v", len(batches), err)
	}
	w.img = img
}

// write folds one record, and checks the image.
func (w *world) write(record *metadatav1.Record) {
	w.tb.Helper()
	w.apply([]*metadatav1.Batch{{TimeMs: w.env.Now.UnixMilli(), Records: []*metadatav1.Record{record}}})
	if err := fsm.Check(w.img); err != nil {
		w.tb.Fatal(err)
	}
}

// up registers and unfences a broker. It has one log directory, unless some are given.
func (w *world) up(id int32, directories ...[]byte) {
	if len(directories) == 0 {
		directories = [][]byte{fsm.UUID{0xd0, 15: byte(id)}.Bytes()}
	}
	req := &controllerv1.RegisterRequest{
		ClusterId: fsm.UUID{0xcc, 1}.String(), BrokerId: id, IncarnationId: fsm.UUID{0xe0, byte(id)}.Bytes(),
		PreviousBrokerEpoch: -1, Directories: directories,
		Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: fmt.Sprint("b", id), Port: 9092}},
		Features: fsm.FeaturesProto([]fsm.Feature{
			{Name: controller.FeatureName, Min: fsm.FirstLevel, Max: w.img.Level()},
		}),
	}
	if rack, ok := w.racks[id]; ok {
		req.Rack = &rack
	}
	w.apply(controller.RegisterBroker(w.img, w.env, req).Batches)
	b, _ := w.img.Broker(id)
	beat := &controllerv1.SessionRequest{BrokerId: id, BrokerEpoch: b.Epoch, MetadataOffset: w.img.AppliedOffset()}
	w.apply(controller.Heartbeat(w.img, w.env, beat).Batches)
}

// fence fences a broker that has no replicas.
func (w *world) fence(id int32) {
	b, _ := w.img.Broker(id)
	change := &metadatav1.BrokerRegistrationChange{BrokerId: id, BrokerEpoch: b.Epoch, Fenced: new(true)}
	w.write(&metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: change}})
}

// create creates a topic with one partition for each replica list.
func (w *world) create(name string, replicas ...[]int32) {
	t := &controllerv1.CreatableTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1}
	for i, ids := range replicas {
		t.Assignments = append(t.Assignments, &controllerv1.ReplicaAssignment{PartitionId: int32(i), BrokerIds: ids})
	}
	req := &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{t}}
	w.apply(controller.CreateTopics(w.img, w.env, req).Batches)
}
