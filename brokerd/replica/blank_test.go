package replica

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestALogWithoutFilesWaitsForSpaceAndDescriptors(t *testing.T) {
	for errno, want := range map[syscall.Errno]error{syscall.ENOSPC: ErrNoSpace, syscall.EMFILE: ErrUnreadable} {
		s := newTestManager(t)
		id := s.create(1)
		p, err := s.partitions.get(id)
		if err != nil {
			t.Fatal(err)
		}
		s.disk.err = errno
		s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir))
		if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, want) ||
			p.offline() {
			t.Fatalf("the first append with %v: %v; directory offline: %t", errno, err, p.offline())
		}
		if err := p.restartAt(5); !errors.Is(err, errno) || errors.Is(err, ErrStorage) {
			t.Fatalf("a restart of the log with %v: %v", errno, err)
		}
		s.disk.breakBelow("")
		p.dir.measure()
		s.append(id)
	}
}

// An undelete needs the stray for the topic's name, and continues after its leader epoch.
func TestALogWithoutFilesBecomesAStray(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	if files, err := os.ReadDir(filepath.Join(s.dir, stray.PartitionsDir, stray.PartitionName(id))); err != nil ||
		len(files) > 0 {
		t.Fatalf("a new log has the files %v: %v", files, err)
	}
	s.registerBroker2()
	other := &metadatav1.BrokerIDs{Ids: []int32{2}}
	s.change(id, &metadatav1.PartitionChange{Replicas: other, Isr: other, Leader: new(int32(2))})
	list, err := s.Inventory(nil)
	if err != nil || len(list) != 1 || list[0].GetStray().GetTopicName() == "" ||
		list[0].GetGreatestLeaderEpoch() != 0 || list[0].GetUnreadable() {
		t.Fatalf("the inventory is %v: %v", list, err)
	}
}

// A sync on a failed disk may never return. The broker must still apply the metadata that moves the replica away.
func TestRemovingAnOfflineReplicaDoesNotWaitForItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero))
		s := newTestManager(t)
		id := s.create(1)
		p := s.open(id)
		s.registerBroker2()
		s.disk.beforeSync.Store(new(func(string) error { time.Sleep(time.Hour); return errDisk }))
		if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); err != nil {
			t.Fatal(err)
		}
		go func() { _ = p.log.Flush() }()
		synctest.Wait()
		p.dir.fail(errDisk)
		begun, other := time.Now(), &metadatav1.BrokerIDs{Ids: []int32{2}}
		s.change(id, &metadatav1.PartitionChange{Replicas: other, Isr: other, Leader: new(int32(2))})
		if waited := time.Since(begun); waited > 0 {
			t.Errorf("the metadata waited %s for the disk", waited)
		}
		time.Sleep(time.Hour)
	})
}
