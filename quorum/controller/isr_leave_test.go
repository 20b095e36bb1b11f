package controller

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The cached changes must equal those computed for each partition, after any mix of failures, reassignments and config
// changes.
func TestADepartureDecidesForEachPartitionAsIfAlone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := &moves{world: newModelWorld(t), t: t, logs: map[string]*replicaLogs{}}
		for id := range int32(5) {
			h.up(id + 1)
		}
		for _, name := range []string{"a", "b"} {
			h.createAlike(t, name)
		}
		t.Repeat(map[string]func(*rapid.T){
			"":          h.departAloneAndTogether,
			"die":       h.die,
			"come back": h.comeBack,
			"come 2":    h.comeBack,
			"catch up":  h.catchUp,
			"shrink":    h.shrink,
			"reassign":  h.reassign,
			"min isr":   h.minISR,
			"unclean":   h.unclean,
		})
	})
}

// createAlike makes a topic of eight partitions on two sets of replicas.
func (h *moves) createAlike(t *rapid.T, name string) {
	topic := &controllerv1.CreatableTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1}
	sets := [][]int32{}
	for range 2 {
		sets = append(sets, rapid.SliceOfNDistinct(rapid.Int32Range(1, 5), 3, 3, rapid.ID[int32]).Draw(t, "replicas"))
	}
	for i := range int32(8) {
		replicas := sets[i%2]
		topic.Assignments = append(topic.Assignments, &controllerv1.ReplicaAssignment{PartitionId: i, BrokerIds: replicas})
		h.logs[fmt.Sprintf("%s-%d", name, i)] = &replicaLogs{end: map[int32]int{}, target: replicas}
	}
	commit(h.world,
		CreateTopics(h.img, h.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}), nil)
}

func (h *moves) unclean(t *rapid.T) {
	name := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "topic")
	h.configure(name, "unclean.leader.election.enable", fmt.Sprint(rapid.Bool().Draw(t, "unclean")))
}

func (h *moves) departAloneAndTogether(t *rapid.T) {
	gone := rapid.SliceOfNDistinct(rapid.Int32Range(1, 5), 1, 3, rapid.ID[int32]).Draw(t, "gone")
	var lost *logLoss
	if len(gone) > 0 && rapid.Bool().Draw(t, "lost") {
		lost = &logLoss{broker: rapid.SampledFrom(gone).Draw(t, "broker"), kind: lossKind(rapid.IntRange(0, 2).Draw(t, "kind"))}
	}
	got, want := slices.Collect(h.env.leave(h.img, gone, lost)), leaveAlone(h.img, h.env, gone, lost)
	if !slices.EqualFunc(got, want, func(a, b *metadatav1.Record) bool { return proto.Equal(a, b) }) {
		t.Fatalf("%v of whom %v lose their logs leave by\n%v\nand each partition alone by\n%v", gone, lost, got, want)
	}
}

// leaveAlone is leave without the cache.
func leaveAlone(img *fsm.Image, env *Env, gone []int32, lost *logLoss) []*metadatav1.Record {
	var records []*metadatav1.Record
	seen := map[fsm.PartitionID]bool{}
	for _, broker := range gone {
		for id := range img.PartitionsOf(broker) {
			p, _ := img.Partition(id)
			if seen[id] || !leaves(&p, broker, lost) {
				continue
			}
			seen[id] = true
			if rec := env.leaveISR(img, id, p, gone, lost).record(); rec != nil {
				records = append(records, changeRecord(rec))
			}
		}
	}
	return records
}

// The test fails if PartitionChange gains a field that copyChange does not copy.
func TestCopyChangeCopiesEveryField(t *testing.T) {
	like := &metadatav1.PartitionChange{}
	m := like.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); f.Kind() {
		case protoreflect.MessageKind:
			m.Set(f, m.NewField(f))
		case protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte{1}))
		case protoreflect.BoolKind:
			m.Set(f, protoreflect.ValueOfBool(true))
		default:
			m.Set(f, protoreflect.ValueOfInt32(7))
		}
	}
	got := (&departure{topicID: []byte{2}}).copyChange(like, 8).GetPartitionChange()
	want := proto.Clone(like).(*metadatav1.PartitionChange)
	want.TopicId, want.PartitionId = []byte{2}, 8
	if !proto.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}
