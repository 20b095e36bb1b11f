package controller

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestAShortenedListOfStraysEndsWithATopicWithoutReplicas(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	b, _ := w.img.Broker(1)
	for partitions, want := range map[int32]int{1: maxListed + 1, 100: maxListed / 50, 2 * maxListed: 1} {
		r := &InventoryReport{broker: 1, epoch: b.Epoch, strays: 2 * maxListed}
		for i := range int32(2 * maxListed) {
			id := fsm.PartitionID{Topic: fsm.UUID{1, byte(i / partitions >> 8), byte(i / partitions)}, Partition: i % partitions}
			r.replicas = append(r.replicas, replicaLog{id: id, stray: &controllerv1.StrayReplica{}})
		}
		w.env.Inventories.Report(r)
		if got := ListStrays(w.img, w.env, nil).Reply.GetTopics(); len(got) != want || len(got[want-1].GetReplicas()) > 0 {
			t.Errorf("%d partitions each: got %d topics, want %d and the last without replicas", partitions, len(got), want)
		}
	}
}
