package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// replicated creates a topic with replicas 1, 2 and 3 and the ISR [1 2]. Broker 3 is not registered.
func (s *testManager) replicated(topic byte) fsm.PartitionID {
	s.t.Helper()
	s.registerBroker2()
	id := fsm.UUID{15: topic}
	s.write(
		&metadatav1.Record{
			Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: string([]byte{'a' + topic}), TopicId: id.Bytes()}},
		},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{
			Partition: &metadatav1.Partition{TopicId: id.Bytes(), Replicas: []int32{1, 2, 3}, Isr: []int32{1, 2}, Leader: 1},
		}},
	)
	return fsm.PartitionID{Topic: id}
}

// fetchAs2 fetches as broker 2, with the given log start and end offsets.
func (s *testManager) fetchAs2(id fsm.PartitionID, start, end int64, wait time.Duration) FetchResult {
	b, _ := s.img.Broker(2)
	return s.Fetch(context.Background(), FetchRequest{
		ReplicaID: 2, ReplicaEpoch: b.Epoch, MaxWait: wait, MinBytes: 1, MaxBytes: 1 << 20,
		Partitions: []FetchPartition{
			{ID: id, Offset: end, LogStartOffset: start, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20},
		},
	})[0]
}

// DeleteRecords must wait for the followers, or the records could reappear after a failover. A waiting fetch returns
// the new start offset immediately.
func TestDeletedRecordsAreGoneOnEveryLiveReplica(t *testing.T) {
	s := newTestManager(t)
	id := s.replicated(1)
	s.append(id)
	s.fetchAs2(id, 0, 3, 0)
	deleted := make(chan RecordsDeleted, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		deleted <- s.DeleteRecords(ctx, []RecordDeletion{{ID: id, Offset: DeleteToHighWatermark}})[0]
	}()
	begun := time.Now()
	res := s.fetchAs2(id, 0, 3, time.Minute)
	if res.Err != nil || res.LogStartOffset != 3 || time.Since(begun) > 30*time.Second {
		t.Fatalf("the follower got %+v after %s", res, time.Since(begun))
	}
	select {
	case early := <-deleted:
		t.Fatalf("returned %+v before the follower had moved its start", early)
	default:
	}
	s.fetchAs2(id, 3, 3, 0)
	if got := <-deleted; got.Err != nil || got.LowWatermark != 3 {
		t.Fatalf("deleted: %+v", got)
	}
	s.restart()
	if p, err := s.partitions.get(id); err != nil || p.log.StartOffset() != 3 {
		t.Fatalf("after a restart the log begins at %d, %v", p.log.StartOffset(), err)
	}
}

// DeleteRecords waits for live followers only.
func TestADeletionThatFollowersDoNotConfirmTimesOut(t *testing.T) {
	s := newTestManager(t)
	id := s.replicated(1)
	s.append(id)
	s.fetchAs2(id, 0, 3, 0)
	late, cancel := context.WithCancel(context.Background())
	cancel()
	if got := s.DeleteRecords(late, []RecordDeletion{{ID: id, Offset: 2}})[0]; !errors.Is(got.Err, ErrRequestTimedOut) ||
		got.LowWatermark != -1 {
		t.Fatalf("broker 2 lives: %+v", got)
	}
	b, _ := s.img.Broker(2)
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{
			PartitionChange: &metadatav1.PartitionChange{TopicId: id.Topic.Bytes(), Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}},
		}},
		&metadatav1.Record{
			Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
				BrokerId: 2, BrokerEpoch: b.Epoch, Fenced: proto.Bool(true),
			}},
		},
	)
	if got := s.DeleteRecords(late, []RecordDeletion{{ID: id, Offset: 2}})[0]; got.Err != nil || got.LowWatermark != 2 {
		t.Fatalf("broker 2 is dead: %+v", got)
	}
}

// A rejected deletion must not change the log start offset.
func TestInvalidDeletionsAreRejected(t *testing.T) {
	s := newTestManager(t)
	id, compacted := s.create(1), s.compacted(2).id
	s.append(id)
	s.versions(compacted, 1)
	refused := func(what string, id fsm.PartitionID, offset int64, want error) {
		t.Helper()
		got := s.DeleteRecords(context.Background(), []RecordDeletion{{ID: id, Offset: offset}})[0]
		if !errors.Is(got.Err, want) || got.LowWatermark != -1 {
			t.Errorf("%s: %+v, want %v", what, got, want)
		}
		if p, err := s.partitions.get(id); err == nil && p.log.StartOffset() != 0 {
			t.Errorf("%s: the log begins at %d", what, p.log.StartOffset())
		}
	}
	refused("an offset above the high watermark", id, 4, ErrOffsetOutOfRange)
	refused("a negative offset", id, -2, ErrOffsetOutOfRange)
	refused("a compacted topic", compacted, 1, ErrNotDeletable)
	refused("a partition of another broker", fsm.PartitionID{Topic: fsm.UUID{15: 99}}, 0, ErrUnknownPartition)
	s.untrusted.Store(true)
	refused("metadata that failed its checks", id, 1, ErrUnconfirmed)
	s.untrusted.Store(false)
	saved := s.restoredImage()
	s.follow(saved)
	refused("a restored cluster that is not confirmed", id, 1, ErrUnconfirmed)
}
