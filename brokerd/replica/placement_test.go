package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

func TestANewReplicaGoesToTheLeastLoadedDirectory(t *testing.T) {
	s := newTestManagerWith(t, 3)
	ids := []fsm.PartitionID{s.create(1), s.create(2), s.create(3), s.create(4)}
	for i, want := range []int{0, 1, 2, 0} {
		if got := s.where(ids[i]); got != want {
			t.Errorf("replica %d is in directory %d, want %d", i, got, want)
		}
	}
	s.remove(ids[1])
	if got := s.where(s.create(5)); got != 1 {
		t.Errorf("the replica after a removal is in directory %d, want 1", got)
	}
	s.restart()
	if got := s.where(s.create(6)); got != 1 {
		t.Errorf("the replica after a restart is in directory %d, want 1, which has as few as 2", got)
	}
	if got := s.where(s.create(7)); got != 2 {
		t.Errorf("the next is in directory %d, want 2", got)
	}
}

func TestNoReplicaBeginsInACordonedDirectory(t *testing.T) {
	s := newTestManagerWith(t, 2)
	old := s.create(1)
	s.dirs[0].Cordoned = true
	s.restart()
	s.lead(old) // existing replicas stay in a cordoned directory
	for topic := range byte(3) {
		if got := s.where(s.create(2 + topic)); got != 1 {
			t.Fatalf("a new replica is in directory %d, want 1", got)
		}
	}
	s.dirs[1].Cordoned = true
	s.restart()
	if got := s.where(s.create(5)); got != 0 {
		t.Fatalf("with all directories cordoned, the replica is in %d, want the least loaded one", got)
	}
}

// Only missing or wrong assignments are reported, and only by a broker with several directories.
func TestMisplacedReplicasAreReported(t *testing.T) {
	s := newTestManagerWith(t, 2)
	a, b := s.create(1), s.create(2)
	if got := s.Misplaced(); len(got) != 2 || got[0] != (Place{a, s.dirs[0].ID}) || got[1] != (Place{b, s.dirs[1].ID}) {
		t.Fatalf("misplaced %v", got)
	}
	s.Placed(Place{a, s.dirs[1].ID}) // the response to an outdated report
	s.assign(b, s.dirs[1].ID)
	if got := s.Misplaced(); len(got) != 1 || got[0].ID != a {
		t.Fatalf("misplaced %v", got)
	}
	s.Placed(Place{a, s.dirs[0].ID})
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("misplaced %v", got)
	}
	s.restart()
	if got := s.Misplaced(); len(got) != 1 || got[0].ID != a {
		t.Fatalf("after a restart misplaced %v; the metadata still does not have it", got)
	}
	s.remove(a)
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("misplaced %v, but the replica was removed", got)
	}
	one := newTestManager(t)
	one.create(1)
	if got := one.Misplaced(); len(got) != 0 {
		t.Fatalf("a broker with one directory reports %v", got)
	}
}

// The broker uses the log where it finds it, and reports the correct directory.
func TestAnExistingLogOverridesItsAssignment(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.assign(id, s.dirs[0].ID)
	s.append(id)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(stray.PartitionsDir, stray.PartitionName(id))
	if err := os.Rename(filepath.Join(s.dirs[0].Path, name), filepath.Join(s.dirs[1].Path, name)); err != nil {
		t.Fatal(err)
	}
	s.start()
	s.lead(id)
	if got := s.Misplaced(); s.where(id) != 1 || len(got) != 1 || got[0].Directory != s.dirs[1].ID {
		t.Fatalf("the log is in directory %d, reported %v", s.where(id), got)
	}
	if got, _ := s.LogDirs(nil), 0; len(got) != 2 || len(got[0].Replicas) != 0 || len(got[1].Replicas) != 1 {
		t.Fatalf("described as %+v", got)
	}
}

func TestAReplicaInTwoDirectoriesIsRefused(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(stray.PartitionsDir, stray.PartitionName(id))
	first, second := filepath.Join(s.dirs[0].Path, name), filepath.Join(s.dirs[1].Path, name)
	if err := os.Mkdir(second, 0o750); err != nil {
		t.Fatal(err)
	}
	_, err := Open(Config{NodeID: 1, Directories: s.dirs, BrokerEpoch: func() int64 { return 1 }})
	var double *DoubleReplicaError
	if !errors.As(err, &double) || double.ID != id || double.First != first || double.Second != second {
		t.Fatalf("opened with one replica twice: %v", err)
	}
}
