package restore

import (
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// An unreadable replica must not be shown as absent, because it may have the newest records.
func TestAwaitingShowsUnreadableReplicas(t *testing.T) {
	partitions := []*controllerv1.AwaitingPartition{{
		Topic: "orders", Replicas: []int32{1, 2, 3}, Missing: []int32{2}, WouldElect: 1,
		Reports: []*controllerv1.ReplicaReport{
			{BrokerId: 1, Present: true, LogEndOffset: 10}, {BrokerId: 3}, {BrokerId: 2, Present: true, Unreadable: true},
		},
	}}
	row := awaitingTable(partitions, nil).Lines[0]
	for _, want := range []string{"1:10 3:none 2:unreadable", "unreadable on broker 2", "1 if elected now"} {
		if !slices.Contains(row, want) {
			t.Errorf("row %q lacks %q", row, want)
		}
	}
}

// The summary explains why each broker blocks elections.
func TestAwaitingListsMissingBrokers(t *testing.T) {
	for want, b := range map[string]*controllerv1.MissingBroker{
		"broker 7 has not registered since the restore: 3 partitions wait":         {BrokerId: 7, Partitions: 3},
		"broker 7 is registered, but has not reported its logs: 3 partitions wait": {BrokerId: 7, Partitions: 3, Registered: true},
		"broker 7 has the newest records, but is fenced": {
			BrokerId: 7, Partitions: 3, Registered: true, Fenced: true,
		},
		"`skiff broker resume 7`): 3 partitions wait for it": {
			BrokerId: 7, Partitions: 3, Registered: true, Fenced: true, Held: true,
		},
	} {
		status := &controllerv1.ListAwaitingResponse{Awaiting: 3, MissingBrokers: []*controllerv1.MissingBroker{b}}
		if text := awaitingSummary(status); !strings.Contains(text, want) {
			t.Errorf("%q is not in %q", want, text)
		}
	}
}
