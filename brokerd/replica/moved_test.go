package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// reassign sets the replicas and the ISR of a partition. The first member of the ISR leads.
func (s *testManager) reassign(id fsm.PartitionID, replicas []int32, isr ...int32) {
	s.t.Helper()
	s.change(id, &metadatav1.PartitionChange{
		Replicas: &metadatav1.BrokerIDs{Ids: replicas}, Isr: &metadatav1.BrokerIDs{Ids: isr}, Leader: &isr[0],
	})
}

// Only a stray that is certainly a spare copy is deleted early from a disk that is 80 % full.
func TestAMovedReplicaRelievesItsDisk(t *testing.T) {
	t.Parallel()
	away := func(s *testManager, id fsm.PartitionID) { s.reassign(id, []int32{2}, 2) }
	for name, c := range map[string]struct {
		free  int64
		leave func(*testManager, fsm.PartitionID)
		left  int
	}{
		"moved":        {19, away, 0},
		"enough space": {21, away, 1},
		"deleted":      {19, (*testManager).remove, 1},
		"moved and deleted": {19, func(s *testManager, id fsm.PartitionID) {
			away(s, id)
			s.remove(id)
		}, 1},
		"under-replicated": {19, func(s *testManager, id fsm.PartitionID) { s.reassign(id, []int32{2, 3}, 2) }, 1},
		"out of sync when it left": {19, func(s *testManager, id fsm.PartitionID) {
			s.reassign(id, []int32{1, 2, 3}, 2)
			away(s, id)
		}, 1},
		"unclean election": {19, func(s *testManager, id fsm.PartitionID) {
			s.reassign(id, []int32{1, 2, 3}, 1)
			only := &metadatav1.BrokerIDs{Ids: []int32{2}}
			s.change(id, &metadatav1.PartitionChange{Replicas: only, Isr: only, Leader: new(int32(2)), Recovering: new(true)})
		}, 1},
		"untrusted metadata": {19, func(s *testManager, id fsm.PartitionID) {
			away(s, id)
			s.untrusted.Store(true)
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(epochZero)) // the time of the records
				s := newTestManager(t)
				s.strayFree, s.space = 1, func(string) (int64, int64, error) { return c.free << 30, 100 << 30, nil }
				s.restart()
				id := s.replicated(1)
				s.append(id)
				c.leave(s, id)
				if time.Sleep(movedAgeMin - time.Second); len(s.files("stray")) != 1 {
					t.Fatal("the stray was deleted before the new replicas could reach their disks")
				}
				if time.Sleep(movedAgeMin); len(s.files("stray")) != c.left {
					t.Errorf("the strays are %v, want %d", s.files("stray"), c.left)
				}
			})
		})
	}
}

func TestAnAddingReplicaAvoidsAMuchFullerDirectory(t *testing.T) {
	s := newTestManagerWith(t, 2)
	s.space = func(dir string) (int64, int64, error) {
		if dir == s.dirs[0].Path {
			return 30 << 30, 100 << 30, nil
		}
		return 70 << 30, 100 << 30, nil
	}
	s.restart()
	s.registerBroker2()
	id := fsm.PartitionID{Topic: fsm.UUID{15: 1}}
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "b", TopicId: id.Topic.Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Topic.Bytes(), Replicas: []int32{2, 1}, AddingReplicas: []int32{1}, Isr: []int32{2}, Leader: 2,
		}}},
	)
	if got := s.open(id).dir.ID; got != s.dirs[1].ID {
		t.Errorf("the replica is in directory %s, which has less than half the free space of the other", got)
	}
}
