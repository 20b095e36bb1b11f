package replica

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var errDisk = errors.New("input/output error")

// badDisk is the system's disk until it is told to fail below a directory.
type badDisk struct {
	partlog.OSFS

	mu sync.Mutex
	// mu guards the following. What is below bad fails when it is opened, written or synced, by default with errDisk.
	bad string
	err error
}

func (b *badDisk) breakBelow(dir string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bad = dir
}

func (b *badDisk) check(name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bad != "" && strings.HasPrefix(name, b.bad+"/") {
		return cmp.Or(b.err, errDisk)
	}
	return nil
}

func (b *badDisk) Open(name string, create bool) (partlog.File, error) {
	if err := b.check(name); err != nil {
		return nil, err
	}
	f, err := b.OSFS.Open(name, create)
	if err != nil {
		return nil, err
	}
	return badFile{f, b, name}, nil
}

func (b *badDisk) MkdirAll(dir string) error {
	if err := b.check(dir); err != nil {
		return err
	}
	return b.OSFS.MkdirAll(dir)
}

type badFile struct {
	partlog.File
	disk *badDisk
	name string
}

func (f badFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.disk.check(f.name); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

func (f badFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.disk.check(f.name); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f badFile) Sync() error {
	if err := f.disk.check(f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

// where is the directory of a replica, -1 for none.
func (s *testManager) where(id fsm.PartitionID) int {
	s.t.Helper()
	at := -1
	for i, d := range s.dirs {
		if _, err := os.Stat(filepath.Join(d.Path, stray.PartitionsDir, stray.PartitionName(id))); err == nil {
			if at >= 0 {
				s.t.Fatalf("%v is in directories %d and %d", id, at, i)
			}
			at = i
		}
	}
	return at
}

// awaitOffline waits until the manager says that one more directory failed.
func (s *testManager) awaitOffline() DirectoryFailure {
	s.t.Helper()
	select {
	case f := <-s.Failures():
		return f
	case <-time.After(20 * time.Second):
		s.t.Fatal("no directory went offline")
		return DirectoryFailure{}
	}
}

// change folds a change of a partition and applies it.
func (s *testManager) change(id fsm.PartitionID, c *metadatav1.PartitionChange) {
	s.t.Helper()
	c.TopicId, c.PartitionId = id.Topic.Bytes(), id.Partition
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: c}})
}

// assign has the metadata know where a replica is.
func (s *testManager) assign(id fsm.PartitionID, directory fsm.UUID) {
	s.change(id, &metadatav1.PartitionChange{Directories: &metadatav1.DirectoryIDs{Uuids: [][]byte{directory.Bytes()}}})
}

// lead gives this broker a new leader epoch, as the first after a restart, and appends in it.
func (s *testManager) lead(id fsm.PartitionID) {
	s.t.Helper()
	me := int32(1)
	s.change(id, &metadatav1.PartitionChange{Leader: &me})
	s.append(id)
}

// registerBroker2 registers broker 2.
func (s *testManager) registerBroker2() {
	s.t.Helper()
	epoch, unfenced := s.img.NextOffset(), false
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: 2, BrokerEpoch: epoch, IncarnationId: fsm.UUID{15: 80}.Bytes(), Fenced: true, Directories: [][]byte{fsm.UUID{15: 180}.Bytes()},
	}}})
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: 2, BrokerEpoch: epoch, Fenced: &unfenced,
	}}})
}

// TestAFailedDirectoryAffectsOnlyItsReplicas: the append that meets the failure, and what waits, are refused as a storage error;
// the other directory's replica leads on.
func TestAFailedDirectoryAffectsOnlyItsReplicas(t *testing.T) {
	s := newTestManagerWith(t, 2)
	lost, well := s.create(1), s.create(2)
	twin := s.create(3)
	for _, id := range []fsm.PartitionID{lost, well, twin} {
		s.append(id)
	}
	s.disk.breakBelow(s.dirs[0].Path)
	if _, err := s.Append(lost, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Fatalf("append to a disk that fails: %v", err)
	}
	if f := s.awaitOffline(); f.ID != s.dirs[0].ID || !errors.Is(f.Err, ErrStorage) || !strings.Contains(f.Err.Error(), s.dir) {
		t.Fatalf("offline: %+v", f)
	}
	for _, id := range []fsm.PartitionID{lost, twin} {
		if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
			t.Errorf("append to %v: %v", id, err)
		}
		if _, err := s.ListOffset(id, ListOffsetQuery{Timestamp: TimestampLatest, CurrentLeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
			t.Errorf("list offsets of %v: %v", id, err)
		}
	}
	s.append(well)
	nobody := noLeader
	s.change(lost, &metadatav1.PartitionChange{Leader: &nobody})
	if _, err := s.Append(lost, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Errorf("after a change of leader: %v", err)
	}
	dirs, st := s.LogDirs(), s.Stats()
	if !errors.Is(dirs[0].Err, ErrStorage) || len(dirs[0].Replicas) != 0 || dirs[1].Err != nil || len(dirs[1].Replicas) != 1 || dirs[1].TotalBytes <= 0 {
		t.Fatalf("described as %+v", dirs)
	}
	if st.DirectoriesOffline != 1 || st.Failed != 2 || st.Led != 1 {
		t.Fatalf("counted %+v", st)
	}
	if list, err := s.Inventory(func(fsm.PartitionID) bool { return true }); err != nil || len(list) != 3 || unreadableOf(list) != 2 {
		t.Fatalf("inventory %v, %v", list, err)
	}
	if got := s.where(s.create(4)); got != 1 {
		t.Fatalf("a new replica is in directory %d", got)
	}
	s.disk.breakBelow("")
	s.restart()
	s.lead(twin)
}

// TestNoLogIsCreatedWhileTheRealOneMayBeOffline: a start without one of the directories.
func TestNoLogIsCreatedWhileTheRealOneMayBeOffline(t *testing.T) {
	s := newTestManagerWith(t, 3)
	known, unknown, well := s.create(1), s.create(2), s.create(3)
	s.assign(known, s.dirs[0].ID)
	s.dirs[0].Failed, s.dirs[1].Failed = errDisk, errDisk
	s.restart()
	for _, id := range []fsm.PartitionID{known, unknown} {
		if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
			t.Errorf("append to %v: %v", id, err)
		}
	}
	s.lead(well)
	if got := s.Misplaced(); len(got) != 2 || got[0] != (Place{unknown, fsm.LostDirectory}) || got[1] != (Place{well, s.dirs[2].ID}) {
		t.Fatalf("told %v; the one that the metadata has in no directory may be in either that is offline", got)
	}
	list, err := s.Inventory(func(fsm.PartitionID) bool { return true })
	if err != nil || unreadableOf(list) != 2 {
		t.Fatalf("inventory %v, %v", list, err)
	}
	s.append(s.create(4)) // it is new and can be nowhere
	s.dirs[0].Failed, s.dirs[1].Failed = nil, nil
	s.restart()
	s.lead(known)
	s.lead(unknown)
	if a, b := s.where(known), s.where(unknown); a != 0 || b != 1 {
		t.Fatalf("in %d and %d", a, b)
	}
}

// TestNoLogIsCreatedInAGuessedDirectory: it was in one of two directories that failed, and only the other one comes back.
func TestNoLogIsCreatedInAGuessedDirectory(t *testing.T) {
	s := newTestManagerWith(t, 3)
	s.create(1)
	id := s.create(2) // in the second
	s.append(id)
	tell := func() {
		nobody := noLeader
		s.change(id, &metadatav1.PartitionChange{Leader: &nobody})
		for _, p := range s.Misplaced() {
			s.assign(p.ID, p.Directory)
		}
	}
	all := slices.Clone(s.dirs)
	s.dirs[0].Failed, s.dirs[1].Failed = errDisk, errDisk
	s.restart()
	tell()
	s.dirs = []Directory{s.dirs[0], s.dirs[2]} // somebody takes the second out of log.dirs
	s.restart()
	tell()
	s.dirs[0].Failed = nil
	s.restart()
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Errorf("append to a log that begins anew: %v", err)
	}
	s.dirs = all
	if got := s.where(id); got != 1 {
		t.Fatalf("it is in directory %d, want 1 alone", got)
	}
	s.restart()
	s.lead(id)
}

func unreadableOf(list []*controllerv1.ReplicaInventory) int {
	n := 0
	for _, r := range list {
		if r.GetUnreadable() {
			n++
		}
	}
	return n
}

// TestAnEmptyLogDoesNotReplaceALostOne: the metadata counts on what was in a directory that is none of ours any more.
func TestAnEmptyLogDoesNotReplaceALostOne(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.assign(id, s.dirs[0].ID)
	old := s.dirs[0]
	s.dirs[0] = Directory{ID: fsm.UUID{15: 120}, Path: t.TempDir()} // another disk
	s.restart()
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) || !strings.Contains(err.Error(), old.ID.String()) {
		t.Fatalf("append to a log that begins anew: %v", err)
	}
	s.registerBroker2()
	// Out of the ISR it begins anew, copies, and comes back.
	s.change(id, &metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: []int32{1, 2}}, Directories: &metadatav1.DirectoryIDs{Uuids: [][]byte{old.ID.Bytes(), make([]byte, 16)}}})
	two := int32(2)
	s.change(id, &metadatav1.PartitionChange{Leader: &two, Isr: &metadatav1.BrokerIDs{Ids: []int32{2}}})
	if got := s.where(id); got < 0 {
		t.Fatal("no log was begun")
	}
}

// TestAnUnreadableLogDoesNotFailItsDirectory: it is reported as unreadable, and as lost, so that another replica leads.
func TestAnUnreadableLogDoesNotFailItsDirectory(t *testing.T) {
	s := newTestManager(t)
	bad, well := s.create(1), s.create(2)
	s.append(bad)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	segment := filepath.Join(s.dir, stray.PartitionsDir, stray.PartitionName(bad), "00000000000000000000.log")
	aside := segment + ".aside"
	if err := errors.Join(os.Rename(segment, aside), os.Mkdir(segment, 0o750)); err != nil {
		t.Fatal(err)
	}
	s.start()
	if _, err := s.Append(bad, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrUnreadable) {
		t.Fatalf("append to a log that cannot be opened: %v", err)
	}
	s.lead(well)
	list, err := s.Inventory(func(fsm.PartitionID) bool { return true })
	if err != nil || len(list) != 2 || unreadableOf(list) != 1 {
		t.Fatalf("inventory %v, %v", list, err)
	}
	if got := s.Misplaced(); len(got) != 1 || got[0] != (Place{bad, fsm.LostDirectory}) {
		t.Fatalf("told %v", got)
	}
	s.assign(bad, fsm.LostDirectory)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(segment), os.Rename(aside, segment)); err != nil {
		t.Fatal(err)
	}
	s.start()
	s.lead(bad)
	if got := s.Misplaced(); len(got) != 1 || got[0] != (Place{bad, s.dirs[0].ID}) {
		t.Fatalf("told %v", got)
	}
}

// TestTooManyOpenFilesIsNotADiskFailure: the replica alone is told as lost, so that others lead, and is tried again.
func TestTooManyOpenFilesIsNotADiskFailure(t *testing.T) {
	s := newTestManager(t)
	starved, well := s.create(1), s.create(2)
	s.append(starved)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s.disk.err = &os.PathError{Op: "open", Path: "x", Err: syscall.EMFILE}
	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir, stray.PartitionName(starved)))
	s.start()
	s.Reopen()
	_, err := s.Append(starved, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1})
	if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "LimitNOFILE") {
		t.Fatalf("append to a log without files: %v", err)
	}
	s.lead(well)
	if failed := s.Directories()[0].Err; failed != nil {
		t.Fatalf("the directory is offline: %v", failed)
	}
	if got := s.Misplaced(); len(got) != 1 || got[0] != (Place{starved, fsm.LostDirectory}) {
		t.Fatalf("told %v", got)
	}
	s.disk.breakBelow("")
	s.openRetries.tried = time.Time{} // the interval is over
	s.Reopen()
	if _, err := s.partition(starved); err != nil {
		t.Fatalf("there are files again: %v", err)
	}
	s.lead(starved)
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("told %v", got)
	}

	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir)) // a log that was never begun is not lost
	fresh := s.create(3)
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("told %v", got)
	}
	s.disk.breakBelow("")
	s.openRetries.tried = time.Time{}
	s.Reopen()
	s.append(fresh)
}

func TestAReopenedFollowerWakesItsFetcher(t *testing.T) {
	s := newTestManager(t)
	s.disk.err = syscall.EMFILE
	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir))
	s.change(s.replicated(1), &metadatav1.PartitionChange{Leader: new(int32(2))})
	s.disk.breakBelow("")
	s.Reopen()
	if f := s.fetchers.byLeader[2]; f == nil || f.generation == 0 {
		t.Fatal("the fetcher was not notified of the partition")
	}
}

// TestTheNewestStrayIsRestored, whichever directory it is in.
func TestTheNewestStrayIsRestored(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.append(id)
	s.registerBroker2()
	give := func(replicas ...int32) {
		leader := replicas[0]
		s.change(id, &metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: replicas}, Isr: &metadatav1.BrokerIDs{Ids: replicas}, Leader: &leader})
	}
	give(2)
	if got := len(s.files(stray.Dir)); got != 1 {
		t.Fatalf("%d strays", got)
	}
	second := filepath.Join(s.dirs[1].Path, stray.Dir)
	name := s.files(stray.Dir)[0]
	if err := os.Rename(filepath.Join(s.dirs[0].Path, stray.Dir, name), filepath.Join(second, name)); err != nil {
		t.Fatal(err)
	}
	s.restart()
	give(1)
	s.append(id)
	if got := s.where(id); got != 1 {
		t.Fatalf("taken back into directory %d", got)
	}
}

// TestAnOldStrayDoesNotReplaceAnOfflineLog: a replica was here before, and its present log is in a directory that failed.
func TestAnOldStrayDoesNotReplaceAnOfflineLog(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.append(id)
	s.registerBroker2()
	give := func(replicas ...int32) {
		leader := replicas[0]
		s.change(id, &metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: replicas}, Isr: &metadatav1.BrokerIDs{Ids: replicas}, Leader: &leader})
	}
	give(2) // what was here is a stray of the first directory
	s.dirs[0].Failed = errDisk
	s.restart()
	give(1)
	s.append(id)
	s.assign(id, s.dirs[1].ID)
	s.dirs[0].Failed, s.dirs[1].Failed = nil, errDisk
	s.restart()
	nobody := noLeader
	s.change(id, &metadatav1.PartitionChange{Leader: &nobody})
	if got := s.Misplaced(); len(got) != 0 {
		t.Errorf("told %v of a log that the metadata has right", got)
	}
	s.dirs[1].Failed = nil
	s.restart()
	s.lead(id)
	if got := s.where(id); got != 1 {
		t.Fatalf("it is in directory %d", got)
	}
}

// TestAHighWatermarkThatCannotBeWrittenIsAFailure of its directory, and the last one ends with everything.
func TestAHighWatermarkThatCannotBeWrittenIsAFailure(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	if err := os.Mkdir(filepath.Join(s.dir, highWatermarksFile+".tmp"), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := s.checkpoint(); err == nil {
		t.Fatal("a checkpoint was written over a directory")
	}
	if f := s.awaitOffline(); f.Path != s.dir {
		t.Fatalf("offline: %+v", f)
	}
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Fatalf("append: %v", err)
	}
}
