package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The last in-sync replica must stay online, so that the operator can still delete topics. A leader with in-sync
// followers keeps writing, because one of them takes over when its disk is full.
func TestTheLastReplicaRefusesRecordsBeforeItsDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		var free atomic.Int64
		s.space = func(string) (int64, int64, error) { return free.Load(), 32_000, nil }
		free.Store(1500)
		s.restart()
		alone, shared := s.create(1), s.replicated(2)
		appends := func(urgent bool) (n int, err error) {
			for ; err == nil && n < 100; n++ {
				_, err = s.Append(alone, records(t, 0, -1, 3), AppendOptions{Acks: AcksAll, LeaderEpoch: -1, Urgent: urgent})
			}
			return n - 1, err
		}
		if n, err := appends(false); n == 0 || !errors.Is(err, ErrNoSpace) || errors.Is(err, ErrStorage) {
			t.Errorf("%d appends with 1,500 bytes free and 1,000 kept: %v", n, err)
		}
		if n, err := appends(true); n == 0 || !errors.Is(err, ErrNoSpace) {
			t.Errorf("%d urgent appends: %v", n, err)
		}
		s.append(shared)
		s.change(shared, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
		if _, err := s.Append(shared, records(t, 0, -1, 3), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrNoSpace) {
			t.Errorf("the last in-sync replica of three: %v", err)
		}
		free.Store(30_000)
		time.Sleep(spaceInterval)
		s.append(alone)
	})
}

// A topic was deleted while there was space, and the disk fills up later.
func TestStraysArePurgedWhenTheDiskFillsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		var free atomic.Int64
		free.Store(1 << 30)
		s.space, s.strayFree = func(string) (int64, int64, error) { return free.Load(), 1 << 30, nil }, 1000
		s.restart()
		s.remove(s.create(1))
		for _, want := range []int{1, 0} {
			time.Sleep(DefaultCheckpointInterval)
			synctest.Wait()
			if got := len(s.files("stray")); got != want {
				t.Errorf("%d strays with %d free bytes, want %d", got, free.Load(), want)
			}
			free.Store(999)
		}
	})
}
