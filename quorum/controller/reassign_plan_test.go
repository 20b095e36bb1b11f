package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// planWorld builds brokers in racks and a topic with a manual assignment.
func planWorld(t *testing.T, brokers, racks int, assignments [][]int32) *world {
	t.Helper()
	w := newWorld(t)
	for id := range int32(brokers) {
		if racks > 0 {
			w.racks[id+1] = fmt.Sprint("r", int(id)%racks)
		}
		w.up(id + 1)
	}
	topic := &controllerv1.CreatableTopic{Name: "foo", NumPartitions: -1, ReplicationFactor: -1}
	for i, ids := range assignments {
		topic.Assignments = append(topic.Assignments, &controllerv1.ReplicaAssignment{PartitionId: int32(i), BrokerIds: ids})
	}
	commit(w, CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}), nil)
	return w
}

// applied returns the assignment after all moves.
func applied(t *testing.T, img *fsm.Image, moves []Move) map[string][]int32 {
	t.Helper()
	where := map[string][]int32{}
	for topic := range img.Topics() {
		for i, p := range topic.Partitions() {
			where[fmt.Sprint(topic.Name(), "-", i)] = p.Replicas
		}
	}
	for _, m := range moves {
		key := fmt.Sprint(m.Topic, "-", m.Partition)
		if !slices.Equal(where[key], m.From) {
			t.Fatalf("%s moves from %v, it is at %v", key, m.From, where[key])
		}
		where[key] = m.To
	}
	return where
}

func spread(where map[string][]int32, brokers int) (replicas, leaders []int) {
	replicas, leaders = make([]int, brokers), make([]int, brokers)
	for _, ids := range where {
		for i, id := range ids {
			replicas[id-1]++
			if i == 0 {
				leaders[id-1]++
			}
		}
	}
	return replicas, leaders
}

func level(list []int) bool { return slices.Max(list)-slices.Min(list) <= 1 }

// Only the replicas for the new broker are copied.
func TestPlanFillsANewBroker(t *testing.T) {
	var at [][]int32
	for i := range 40 {
		at = append(at, []int32{int32(i%3) + 1, int32((i+1)%3) + 1})
	}
	w := planWorld(t, 4, 0, at)
	moves, err := planCounts(w.img, PlanOptions{})
	if err != nil {
		t.Fatal(err)
	}
	replicas, leaders := spread(applied(t, w.img, moves), 4)
	copied := 0
	for _, m := range moves {
		copied += len(m.Added())
	}
	if !level(replicas) || !level(leaders) || copied != replicas[3] {
		t.Errorf("replicas %v, leaders %v, %d copied", replicas, leaders, copied)
	}
	if again, err := planCounts(moved(t, w, moves), PlanOptions{}); err != nil || len(again) > 0 {
		t.Errorf("the plan after the plan has %d moves, %v", len(again), err)
	}
}

// moved starts the reassignments and completes them.
func moved(t *testing.T, w *world, moves []Move) *fsm.Image {
	t.Helper()
	var records []*metadatav1.Record
	for _, m := range moves {
		topic, _ := w.img.TopicByName(m.Topic)
		records = append(records, changeRecord(&metadatav1.PartitionChange{
			TopicId: topic.ID().Bytes(), PartitionId: m.Partition, Replicas: &metadatav1.BrokerIDs{Ids: m.To}, Isr: &metadatav1.BrokerIDs{Ids: m.To}, Leader: &m.To[0],
		}))
	}
	batch := w.env.emptyBatch(w.img, reason("x", "x"))
	batch.Records = records
	w.fold(batch)
	return w.img
}

// In a balanced cluster, replicas on other brokers do not move.
func TestPlanEmptiesAnExcludedBroker(t *testing.T) {
	w := planWorld(t, 4, 2, [][]int32{{1, 2}, {2, 3}, {3, 4}, {4, 1}})
	moves, err := planCounts(w.img, PlanOptions{Exclude: []int32{4}})
	if err != nil {
		t.Fatal(err)
	}
	for key, ids := range applied(t, w.img, moves) {
		if slices.Contains(ids, 4) {
			t.Errorf("%s is still on broker 4: %v", key, ids)
		}
	}
	if _, err := planCounts(w.img, PlanOptions{Exclude: []int32{2, 3, 4}}); err == nil {
		t.Error("two replicas on one broker")
	}
	if _, err := planCounts(w.img, PlanOptions{Topics: []string{"nope"}}); err == nil {
		t.Error("a topic that does not exist")
	}
}

// For random clusters, replicas are on distinct brokers and spread over the racks. Without racks, the load is even.
func TestPlansAreLevelAndSpread(t *testing.T) {
	dice := rand.New(rand.NewPCG(3, 4))
	for range 200 {
		brokers, racks := 3+dice.IntN(6), dice.IntN(4)
		factor := 1 + dice.IntN(3)
		var at [][]int32
		for range 1 + dice.IntN(60) {
			var ids []int32
			for _, i := range dice.Perm(brokers)[:factor] {
				ids = append(ids, int32(i)+1)
			}
			at = append(at, ids)
		}
		w := planWorld(t, brokers, racks, at)
		moves, err := planCounts(w.img, PlanOptions{})
		if err != nil {
			t.Fatal(err)
		}
		where := applied(t, w.img, moves)
		for key, ids := range where {
			checkPlaced(t, key, ids, factor, racks, brokers)
		}
		replicas, leaders := spread(where, brokers)
		if racks < 2 && (!level(replicas) || !level(leaders)) {
			t.Fatalf("%d brokers, factor %d, %d partitions: replicas %v, leaders %v", brokers, factor, len(at), replicas, leaders)
		}
	}
}

func checkPlaced(t *testing.T, key string, ids []int32, factor, racks, brokers int) {
	t.Helper()
	seen, used := map[int32]bool{}, map[int32]bool{}
	for _, id := range ids {
		seen[id] = true
		if racks > 0 {
			used[(id-1)%int32(racks)] = true
		}
	}
	if len(seen) != factor {
		t.Fatalf("%s: %v", key, ids)
	}
	if racks > 0 && len(used) != min(factor, racks, brokers) {
		t.Fatalf("%s: %v is on %d of %d racks", key, ids, len(used), racks)
	}
}

// After levelPreferences, no swap within a list improves the balance, and every list has its original members.
func TestPreferencesAreLevelled(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		brokers := []int32{1, 2, 3, 4, 5}
		lists := make([][]int32, rapid.IntRange(1, 60).Draw(t, "partitions"))
		before := make([][]int32, len(lists))
		for i := range lists {
			lists[i] = rapid.SliceOfNDistinct(rapid.SampledFrom(brokers), 1, 4, rapid.ID[int32]).Draw(t, "replicas")
			before[i] = slices.Sorted(slices.Values(lists[i]))
		}
		levelPreferences(brokers, lists)
		led := map[int32]int{}
		for i, list := range lists {
			led[list[0]]++
			if !slices.Equal(slices.Sorted(slices.Values(list)), before[i]) {
				t.Fatalf("%v has other members than %v", list, before[i])
			}
		}
		for _, list := range lists {
			for _, id := range list[1:] {
				if led[list[0]]-led[id] > 1 {
					t.Fatalf("broker %d is preferred %d times and broker %d, which shares %v, %d times", list[0], led[list[0]], id, list, led[id])
				}
			}
		}
	})
}

// New replicas go to other racks, and no partition loses a replica.
func TestPlanGivesMoreReplicas(t *testing.T) {
	w := planWorld(t, 6, 3, [][]int32{{1, 2}, {2, 3}, {3, 4}, {4, 5}})
	img := moved(t, w, []Move{{Topic: "foo", Partition: 3, To: []int32{4, 5, 6, 1}}})
	moves, err := planCounts(img, PlanOptions{Replicas: 3})
	if err != nil || len(moves) < 3 {
		t.Fatalf("%d moves: %v", len(moves), err)
	}
	for key, ids := range applied(t, w.img, moves) {
		racks := map[string]bool{}
		for _, id := range ids {
			racks[w.racks[id]] = true
		}
		if want := map[bool]int{true: 4, false: 3}[key == "foo-3"]; len(ids) != want || len(racks) != 3 {
			t.Errorf("%s has the replicas %v in %d racks", key, ids, len(racks))
		}
	}
	if _, err := planCounts(w.img, PlanOptions{Replicas: 7}); err == nil {
		t.Error("seven replicas on six brokers")
	}
}
