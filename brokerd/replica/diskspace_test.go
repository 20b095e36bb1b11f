package replica

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A disk of smallDiskBytes has a reserve of 8,000 bytes.
const smallDiskBytes = 64_000

// onSmallDisk returns a manager on an empty disk, and a function that changes the free space and waits until the
// manager has noticed.
func onSmallDisk(t *testing.T) (*testManager, func(free int64)) {
	time.Sleep(time.Until(epochZero)) // the time of the records
	s := newTestManager(t)
	var free atomic.Int64
	free.Store(smallDiskBytes)
	s.space = func(string) (int64, int64, error) { return free.Load(), smallDiskBytes, nil }
	s.restart()
	return s, func(bytes int64) {
		free.Store(bytes)
		time.Sleep(spaceInterval)
		synctest.Wait()
	}
}

func (s *testManager) wantNoSpace(id fsm.PartitionID, urgent, want bool) {
	s.t.Helper()
	_, err := s.Append(id, records(s.t, 0, -1, 3), AppendOptions{LeaderEpoch: -1, Urgent: urgent})
	if want != errors.Is(err, ErrNoSpace) || !want && err != nil || errors.Is(err, ErrStorage) {
		s.t.Fatalf("append (urgent: %t) returned %v; want ErrNoSpace: %t", urgent, err, want)
	}
}

func (s *testManager) open(id fsm.PartitionID) *Partition {
	s.t.Helper()
	p, err := s.partitions.get(id)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

func TestTheReserveIsGivenUpInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, setFree := onSmallDisk(t)
		id := s.replicated(1)
		for _, step := range []struct {
			free              int64
			producers, urgent bool // refused
			reports           condition
		}{
			{8900, false, false, conditionHealthy}, {7900, true, false, conditionFull},
			{3900, true, false, conditionPaused}, {1900, true, true, conditionPaused},
			{8900, true, false, conditionFull}, {9900, false, false, conditionHealthy},
		} {
			setFree(step.free)
			s.wantNoSpace(id, false, step.producers)
			s.wantNoSpace(id, true, step.urgent)
			if got := s.open(id).spaceCondition(); got != step.reports {
				t.Errorf("with %d free bytes a follower reports condition %d, want %d", step.free, got, step.reports)
			}
		}
	})
}

func TestAMirrorStopsBeforeProducersDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, setFree := onSmallDisk(t)
		id := s.replicated(1)
		settings := *s.open(id).settings
		settings.Mirrored = true
		s.open(id).configure(&settings)
		for _, step := range []struct {
			free    int64
			reports condition
		}{{15_900, conditionShort}, {11_900, conditionPaused}, {16_100, conditionHealthy}} {
			setFree(step.free)
			mirror, _ := s.Mirror(id)
			state, err := mirror.State()
			if got := s.open(id).spaceCondition(); err != nil || got != step.reports ||
				errors.Is(state.Blocked, ErrNoSpace) != (got != conditionHealthy) {
				t.Errorf("with %d free bytes a follower reports %d, and a leader %v, %v", step.free, got, state.Blocked, err)
			}
		}
	})
}

func TestADamagedLogOpensOnceItsValidBatchesFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, setFree := onSmallDisk(t)
		id := s.replicated(1)
		s.wantNoSpace(id, false, false)
		s.wantNoSpace(id, false, false)
		dir := s.open(id).log.Dir()
		segment := filepath.Join(dir, "00000000000000000000.log")
		setFree(100)
		content, err := os.ReadFile(segment)
		content[len(content)/2-1] ^= 1
		if err := errors.Join(err, s.Close(), os.WriteFile(segment, content, 0o600),
			os.Remove(filepath.Join(dir, "leader-epochs"))); err != nil {
			t.Fatal(err)
		}
		s.start()
		s.Reopen()
		if kept, _ := os.ReadFile(segment); !slices.Equal(kept, content) || !errors.Is(s.FailedReplicas()[id], ErrNoSpace) {
			t.Fatalf("%d of %d bytes are left: %v", len(kept), len(content), s.FailedReplicas())
		}
		setFree(4000) // half of the reserve
		time.Sleep(reopenInterval)
		s.Reopen()
		if tails, err := s.open(id).dir.strays.Tails(); len(tails) != 1 {
			t.Errorf("tails %v: %v", tails, err)
		}
	})
}

func TestAppendsCountBetweenMeasurements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, setFree := onSmallDisk(t)
		id := s.create(1)
		setFree(8001)
		s.wantNoSpace(id, false, false)
		s.wantNoSpace(id, false, true)
		h := s.DirectoryHealth()[0]
		want := []TopicSize{{"b", s.open(id).log.SizeBytes()}}
		if !h.Full || h.ReserveBytes != 8000 || !slices.Equal(h.Largest, want) {
			t.Errorf("reported as %+v", h)
		}
	})
}

func TestALeaderRefusesRecordsForAFullFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := onSmallDisk(t)
		id := s.replicated(1)
		s.append(id)
		fetch := func(c condition) (bytes int) {
			b, _ := s.img.Broker(2)
			f := FetchPartition{ID: id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, condition: c}
			return len(s.Fetch(t.Context(),
				FetchRequest{ReplicaID: 2, ReplicaEpoch: b.Epoch, MaxBytes: 1 << 20, Partitions: []FetchPartition{f}})[0].Records)
		}
		for _, c := range []condition{conditionFull, conditionHealthy, conditionPaused} {
			if got := fetch(c); (got == 0) != (c == conditionPaused) {
				t.Errorf("a follower in condition %d gets %d bytes", c, got)
			}
			s.wantNoSpace(id, false, c != conditionHealthy)
			s.wantNoSpace(id, true, false)
		}
		s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
		s.wantNoSpace(id, false, false)
	})
}

// A follower that has every record stays in the ISR without fetching, so only a new record can remove it.
func TestAFullFollowerThatStopsFetchingDoesNotStopThePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := onSmallDisk(t)
		id := s.replicated(1)
		b, _ := s.img.Broker(2)
		f := FetchPartition{ID: id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, condition: conditionFull}
		s.Fetch(t.Context(),
			FetchRequest{ReplicaID: 2, ReplicaEpoch: b.Epoch, MaxBytes: 1 << 20, Partitions: []FetchPartition{f}})
		time.Sleep(s.cfg.LagMax)
		s.wantNoSpace(id, false, true)
		time.Sleep(time.Second)
		s.wantNoSpace(id, false, false)
	})
}

// A quota, like a lack of inodes, rejects writes although the file system reports free space.
func TestARejectedWriteLeavesTheDirectoryOnline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := onSmallDisk(t)
		old := s.create(1)
		s.disk.err = syscall.EDQUOT
		s.disk.breakBelow(s.dir)
		s.wantNoSpace(old, false, true)
		created := s.create(2)
		time.Sleep(time.Minute)
		s.Reopen()
		s.wantNoSpace(created, false, true)
		if h := s.DirectoryHealth()[0]; !h.Full || h.Err != nil || len(s.Misplaced()) > 0 {
			t.Errorf("reported as %+v, with the lost replicas %v", h, s.Misplaced())
		}
		s.disk.breakBelow("")
		time.Sleep(reopenInterval)
		s.Reopen()
		s.wantNoSpace(old, false, false)
		s.wantNoSpace(created, false, false)
		if slices.Contains(s.files("."), probeFile) {
			t.Error("the test file was left behind")
		}
	})
}

func TestRetentionDoesNotWaitForItsInterval(t *testing.T) {
	for _, trigger := range []string{"space", "start"} {
		synctest.Test(t, func(t *testing.T) {
			s, setFree := onSmallDisk(t)
			id := s.create(1)
			s.set(fsm.TopicResource("b"), "retention.ms", "10000")
			s.append(id)
			time.Sleep(time.Minute)
			if s.open(id).log.SizeBytes() == 0 {
				t.Fatalf("%s: retention ran without a reason", trigger)
			}
			switch trigger {
			case "space":
				setFree(15_000)
				time.Sleep(reclaimInterval)
				synctest.Wait()
			case "start":
				s.restart()
			}
			if size := s.open(id).log.SizeBytes(); size != 0 {
				t.Errorf("%s: %d bytes are left", trigger, size)
			}
		})
	}
}

// Terraform and the old AlterConfigs change configs in several calls. The state between two calls must not delete.
func TestAConfigChangeInTwoStepsDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := onSmallDisk(t)
		id := s.create(1)
		s.append(id)
		time.Sleep(time.Minute)
		s.set(fsm.TopicResource("b"), "retention.ms", "10000")
		time.Sleep(2 * time.Second)
		s.set(fsm.TopicResource("b"), "retention.ms", "-1")
		time.Sleep(time.Hour)
		if s.open(id).log.SizeBytes() == 0 {
			t.Error("the records are gone")
		}
	})
}

// Without a limit, one segment would fill the disk, and retention.bytes could delete nothing.
func TestSegmentsAreSmallOnASmallDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := onSmallDisk(t)
		p := s.open(s.create(1))
		for p.log.SizeBytes() < smallDiskBytes/4 {
			s.append(p.id)
		}
		s.set(fsm.TopicResource("b"), "retention.bytes", "1000")
		if s.upkeep.retainAll(time.Now()); p.log.SizeBytes() > 1000+smallDiskBytes/segmentShare {
			t.Errorf("%d bytes are left", p.log.SizeBytes())
		}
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
