package replica

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var errDisk = errors.New("input/output error")

// badDisk is the real file system, except that breakBelow makes one directory fail.
type badDisk struct {
	vfs.OSFS
	// beforeSync, if set, runs before each sync of a file, and can fail it.
	beforeSync atomic.Pointer[func(name string) error]

	mu sync.Mutex
	// mu guards the following. Operations on files below bad return err, or errDisk if err is nil.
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

func (b *badDisk) Open(name string, create bool) (vfs.File, error) {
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
	vfs.File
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
	if hook := f.disk.beforeSync.Load(); hook != nil {
		if err := (*hook)(f.name); err != nil {
			return err
		}
	}
	if err := f.disk.check(f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

// where returns the index of the directory that contains a replica, or -1.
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

// awaitOffline waits for the next directory failure.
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

// change applies a PartitionChange record.
func (s *testManager) change(id fsm.PartitionID, c *metadatav1.PartitionChange) {
	s.t.Helper()
	c.TopicId, c.PartitionId = id.Topic.Bytes(), id.Partition
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: c}})
}

// assign records a replica's directory in the metadata.
func (s *testManager) assign(id fsm.PartitionID, directory fsm.UUID) {
	s.change(id, &metadatav1.PartitionChange{Directories: &metadatav1.DirectoryIDs{Uuids: [][]byte{directory.Bytes()}}})
}

// lead makes this broker the leader in a new epoch, as after a restart, and appends records.
func (s *testManager) lead(id fsm.PartitionID) {
	s.t.Helper()
	me := int32(1)
	s.change(id, &metadatav1.PartitionChange{Leader: &me})
	s.append(id)
}

func (s *testManager) registerBroker2(listeners ...*metadatav1.Listener) {
	s.t.Helper()
	epoch, unfenced := s.img.NextOffset(), false
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: 2, BrokerEpoch: epoch, IncarnationId: fsm.UUID{15: 80}.Bytes(), Fenced: true, Directories: [][]byte{fsm.UUID{15: 180}.Bytes()},
		Listeners: listeners,
	}}})
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: 2, BrokerEpoch: epoch, Fenced: &unfenced,
	}}})
}

// Requests for replicas in the failed directory get a storage error. The replica in the other directory stays the
// leader.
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
	none := noLeader
	s.change(lost, &metadatav1.PartitionChange{Leader: &none})
	if _, err := s.Append(lost, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Errorf("after a change of leader: %v", err)
	}
	dirs, st := s.LogDirs(nil), s.Stats()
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

// The broker starts with offline directories.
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
		t.Fatalf("reported %v; the unassigned replica could be in either offline directory", got)
	}
	list, err := s.Inventory(func(fsm.PartitionID) bool { return true })
	if err != nil || unreadableOf(list) != 2 {
		t.Fatalf("inventory %v, %v", list, err)
	}
	s.append(s.create(4)) // a new replica cannot have a log in an offline directory
	s.dirs[0].Failed, s.dirs[1].Failed = nil, nil
	s.restart()
	s.lead(known)
	s.lead(unknown)
	if a, b := s.where(known), s.where(unknown); a != 0 || b != 1 {
		t.Fatalf("in %d and %d", a, b)
	}
}

// Two directories fail, and only the one without the log comes back.
func TestNoLogIsCreatedInAGuessedDirectory(t *testing.T) {
	s := newTestManagerWith(t, 3)
	s.create(1)
	id := s.create(2) // placed in the second directory
	s.append(id)
	report := func() {
		none := noLeader
		s.change(id, &metadatav1.PartitionChange{Leader: &none})
		for _, p := range s.Misplaced() {
			s.assign(p.ID, p.Directory)
		}
	}
	all := slices.Clone(s.dirs)
	s.dirs[0].Failed, s.dirs[1].Failed = errDisk, errDisk
	s.restart()
	report()
	s.dirs = []Directory{s.dirs[0], s.dirs[2]} // the operator removes the second from log.dirs
	s.restart()
	report()
	s.dirs[0].Failed = nil
	s.restart()
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Errorf("append to a replica whose log is missing: %v", err)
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

// The replica is in the ISR, but its directory is no longer in log.dirs.
func TestAnEmptyLogDoesNotReplaceALostOne(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.assign(id, s.dirs[0].ID)
	old := s.dirs[0]
	s.dirs[0] = Directory{ID: fsm.UUID{15: 120}, Path: t.TempDir()} // another disk
	s.restart()
	_, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1})
	if !errors.Is(err, ErrStorage) || !strings.Contains(err.Error(), old.ID.String()) {
		t.Fatalf("append to a replica whose log is missing: %v", err)
	}
	s.registerBroker2()
	// Once the replica has left the ISR, it may start again with an empty log.
	s.change(id,
		&metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: []int32{1, 2}}, Directories: &metadatav1.DirectoryIDs{Uuids: [][]byte{old.ID.Bytes(), make([]byte, 16)}}})
	two := int32(2)
	s.change(id, &metadatav1.PartitionChange{Leader: &two, Isr: &metadatav1.BrokerIDs{Ids: []int32{2}}})
	if got := s.where(id); got < 0 {
		t.Fatal("no log was created")
	}
}

// The replica is reported as unreadable and lost, so that another replica becomes the leader.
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
		t.Fatalf("misplaced replicas: %v", got)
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
		t.Fatalf("misplaced replicas: %v", got)
	}
}

// Only the affected replica is reported as lost, and opening it is retried.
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
		t.Fatalf("misplaced replicas: %v", got)
	}
	s.disk.breakBelow("")
	s.opener.retried = time.Time{} // the interval is over
	s.Reopen()
	if _, err := s.partitions.get(starved); err != nil {
		t.Fatalf("after file descriptors became available: %v", err)
	}
	s.lead(starved)
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("misplaced replicas: %v", got)
	}

	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir)) // a log that was never created is not lost
	fresh := s.create(3)
	if got := s.Misplaced(); len(got) != 0 {
		t.Fatalf("misplaced replicas: %v", got)
	}
	s.disk.breakBelow("")
	s.opener.retried = time.Time{}
	s.Reopen()
	s.append(fresh)
}

func TestTooManyOpenFilesFailsOnlyTheRead(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	p, err := s.partitions.get(id)
	if err != nil {
		t.Fatal(err)
	}
	f := FetchPartition{ID: id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}
	s.disk.err = syscall.EMFILE
	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir))
	got, _ := p.read(f, reader{replicaID: -1}, readLimit{bytes: 1 << 20})
	s.disk.breakBelow("")
	if !errors.Is(got.Err, syscall.EMFILE) || p.offline() {
		t.Fatalf("read error: %v, directory offline: %t", got.Err, p.offline())
	}
	s.append(id)
}

func TestAReopenedFollowerWakesItsFetcher(t *testing.T) {
	s := newTestManager(t)
	s.fetchers.cfg.brokerEpoch = func() int64 { return noEpoch } // the fetcher builds no round
	s.disk.err = syscall.EMFILE
	s.disk.breakBelow(filepath.Join(s.dir, stray.PartitionsDir))
	s.change(s.replicated(1), &metadatav1.PartitionChange{Leader: new(int32(2))})
	s.disk.breakBelow("")
	s.Reopen()
	if f := s.fetchers.bySource[source{leader: 2}]; f == nil || !f.outdated {
		t.Fatal("the fetcher was not notified of the partition")
	}
}

// The newest stray is chosen across all directories.
func TestTheNewestStrayIsRestored(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.append(id)
	s.registerBroker2()
	give := func(replicas ...int32) {
		leader := replicas[0]
		s.change(id, &metadatav1.PartitionChange{
			Replicas: &metadatav1.BrokerIDs{Ids: replicas}, Isr: &metadatav1.BrokerIDs{Ids: replicas}, Leader: &leader,
		})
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
		t.Fatalf("restored into directory %d", got)
	}
}

// The broker has a stray from an earlier assignment, and the current log is in a failed directory.
func TestAnOldStrayDoesNotReplaceAnOfflineLog(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.append(id)
	s.registerBroker2()
	give := func(replicas ...int32) {
		leader := replicas[0]
		s.change(id, &metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: replicas}, Isr: &metadatav1.BrokerIDs{Ids: replicas}, Leader: &leader})
	}
	give(2) // the log becomes a stray in the first directory
	s.dirs[0].Failed = errDisk
	s.restart()
	give(1)
	s.append(id)
	s.assign(id, s.dirs[1].ID)
	s.dirs[0].Failed, s.dirs[1].Failed = nil, errDisk
	s.restart()
	none := noLeader
	s.change(id, &metadatav1.PartitionChange{Leader: &none})
	if got := s.Misplaced(); len(got) != 0 {
		t.Errorf("reported %v, but the assignment is correct", got)
	}
	s.dirs[1].Failed = nil
	s.restart()
	s.lead(id)
	if got := s.where(id); got != 1 {
		t.Fatalf("it is in directory %d", got)
	}
}

// A failed checkpoint takes its directory offline.
func TestAHighWatermarkThatCannotBeWrittenIsAFailure(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	if err := os.Mkdir(filepath.Join(s.dir, highWatermarksFile+".tmp"), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := s.upkeep.checkpoint(); err == nil {
		t.Fatal("a checkpoint was written over a directory")
	}
	if f := s.awaitOffline(); f.Path != s.dir {
		t.Fatalf("offline: %+v", f)
	}
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrStorage) {
		t.Fatalf("append: %v", err)
	}
}
