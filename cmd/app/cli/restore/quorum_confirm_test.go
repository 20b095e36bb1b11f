package restore

import (
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestConfirmNamesOnlyElectionsThatMayLoseRecords(t *testing.T) {
	election := func(partition int32, late ...*controllerv1.ReplicaReport) *controllerv1.RecoveryElection {
		return &controllerv1.RecoveryElection{
			Topic: "t", PartitionId: partition, LogEndOffset: 10, Missing: []int32{2}, Late: late,
		}
	}
	got := lateRecords(&controllerv1.ListAwaitingResponse{Elections: []*controllerv1.RecoveryElection{
		election(0, &controllerv1.ReplicaReport{BrokerId: 2, Present: true, LogEndOffset: 10}),
		election(1, &controllerv1.ReplicaReport{BrokerId: 2, Present: true, LogEndOffset: 15}),
		election(2),
	}})
	want := []string{
		"t-1 gives up the records that its leader lacks: broker 2 had offsets 10 to 14",
		"t-2 gives up the records that its leader lacks: offsets from 10, if brokers 2 have them",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConfirmWarnsOfAShortenedListOfStrays(t *testing.T) {
	for _, replicas := range [][]*controllerv1.StrayTopicReplica{nil, {{}}} {
		lines := strayRecords(&controllerv1.ListStraysResponse{Topics: []*controllerv1.StrayTopic{{Name: "orders", Replicas: replicas}}})
		if !strings.Contains(lines[0], "orders") || strings.Contains(lines[len(lines)-1], "too many") != (replicas == nil) {
			t.Errorf("%d replicas: %q", len(replicas), lines)
		}
	}
}
