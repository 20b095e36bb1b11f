package replica

import (
	"errors"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A consumer sends this epoch with its first fetch. A later epoch would hide a truncation from it (KIP-320).
func TestTheEarliestOffsetHasItsOwnEpoch(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	s.lead(id)
	want := func(timestamp int64, result ListOffsetResult) {
		t.Helper()
		got, err := s.ListOffset(id, ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: timestamp})
		if err != nil || got != result {
			t.Errorf("timestamp %d: got %+v, %v; want %+v", timestamp, got, err, result)
		}
	}
	want(TimestampEarliest, ListOffsetResult{Offset: 0, Timestamp: -1, LeaderEpoch: 0})
	want(TimestampLatest, ListOffsetResult{Offset: 6, Timestamp: -1, LeaderEpoch: 1})
	if err := s.DeleteRecords(t.Context(), []RecordDeletion{{ID: id, Offset: 3}})[0].Err; err != nil {
		t.Fatal(err)
	}
	want(TimestampEarliest, ListOffsetResult{Offset: 3, Timestamp: -1, LeaderEpoch: 1})
}

func TestOnlyADebugQueryReadsAReplicaThatDoesNotLead(t *testing.T) {
	s := newTestManager(t)
	id := s.replicated(1)
	s.append(id)
	s.change(id, &metadatav1.PartitionChange{Leader: new(noLeader)})
	q := ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: TimestampLatest}
	if _, err := s.ListOffset(id, q); !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Errorf("a consumer: %v", err)
	}
	q.Debug = true
	if got, err := s.ListOffset(id, q); err != nil || got.Offset != 3 {
		t.Errorf("got %+v, %v; want the log end offset 3", got, err)
	}
	q.CurrentLeaderEpoch = 0
	if _, err := s.ListOffset(id, q); !errors.Is(err, ErrFencedLeaderEpoch) {
		t.Errorf("an old epoch: %v", err)
	}
}
