package command

import (
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// TestAwaitingShowsUnreadableReplicas by the broker that could not open them, and never as one that has none.
func TestAwaitingShowsUnreadableReplicas(t *testing.T) {
	s, err := awaitingOf(&controllerv1.ListAwaitingResponse{
		Lineage: &metadatav1.LineageID{Number: 2, Uuid: slices.Repeat([]byte{1}, 16)}, Awaiting: 1,
		Partitions: []*controllerv1.AwaitingPartition{{
			Topic: "orders", Replicas: []int32{1, 2, 3}, Missing: []int32{2}, WouldElect: 1,
			Reports: []*controllerv1.ReplicaReport{
				{BrokerId: 1, Present: true, LogEndOffset: 10}, {BrokerId: 3}, {BrokerId: 2, Present: true, Unreadable: true},
			},
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	row := s.table().Lines[0]
	for _, want := range []string{"1:10 3:none 2:unreadable", "unreadable on broker 2", "1 if elected now"} {
		if !slices.Contains(row, want) {
			t.Errorf("row %q lacks %q", row, want)
		}
	}
}

// TestAwaitingSaysWhoIsWaitedFor and, of a broker that an operator keeps fenced, the command that ends it.
func TestAwaitingSaysWhoIsWaitedFor(t *testing.T) {
	for want, b := range map[string]missingBroker{
		"broker 7 is gone or has not come back: 3 partitions wait":       {Broker: 7, Partitions: 3},
		"broker 7 is registered and has not reported: 3 partitions wait": {Broker: 7, Partitions: 3, Registered: true},
		"broker 7 is fenced, and nobody who serves has as many records":  {Broker: 7, Partitions: 3, Registered: true, Fenced: true},
		"`skiff broker resume 7` ends that: 3 partitions wait for it":    {Broker: 7, Partitions: 3, Registered: true, Fenced: true, Held: true},
	} {
		if said := (awaitingStatus{Awaiting: 3, MissingBrokers: []missingBroker{b}}).words(); !strings.Contains(said, want) {
			t.Errorf("%q is not in %q", want, said)
		}
	}
}
