package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/loglimit"
)

// Directory is one of the broker's log directories (Kafka's JBOD, KIP-858).
type Directory struct {
	// ID is the directory's UUID, or zero if it could not be read.
	ID fsm.UUID
	// Path is the directory that contains partitions/, stray/ and high-watermarks.
	Path string
	// Cordoned directories get no new replicas (KIP-1066).
	Cordoned bool
	// Failed is the error of a directory that is already offline at startup, or nil.
	Failed error
}

// directory is the runtime state of a log directory. A failed directory stays offline until the broker restarts,
// because after an I/O error the page cache may no longer match the disk
// (docs/internals/design/partition-log.md#failed-disks).
type directory struct {
	Directory
	// strays manages the partitions/ and stray/ subdirectories. It is nil if the directory was offline at startup.
	strays *stray.Store
	// device identifies the file system on this machine. It is empty if it is unknown.
	device string
	// staleAges is true if the ages of the strays could not be reset after a restore.
	staleAges atomic.Bool
	// moved maps a stray.Name to its movedStray.
	moved sync.Map
	// pathWatch detects that partitions/ was deleted or unmounted.
	pathWatch disk.PathWatch
	// failure is the error that took the directory offline.
	failure atomic.Pointer[error]
	// broken receives the directory when it fails. It has one slot for each directory, so a send never blocks.
	broken   chan<- *directory
	logger   hclog.Logger
	warnings loglimit.Logger
	counters *counters
	// committer flushes the logs of this directory.
	committer *committer
	journal   directoryJournal
	// space caches the result of diskSpace, which returns the free and total bytes of the disk.
	space     space
	diskSpace func(dir string) (free, total int64, err error)
	// writes tracks the writes and syncs that have not returned.
	writes disk.Pending
	// testDue asks for one test write; see Manager.applyBrokers.
	testDue atomic.Bool
	// fs is Config.Log.FS.
	fs vfs.FS
	// host is set before the first log is opened.
	host *host

	// written is the content of the checkpoint file, and encoded the buffer for the next one. upkeep.run owns them,
	// and Close after that has returned.
	written, encoded []byte
	// replicas counts the logs that are open or being opened here. directories.mu guards it.
	replicas int
}

// err returns the error that took the directory offline, or nil. d is nil under a PartitionDriver.
func (d *directory) err() error {
	if d == nil {
		return nil
	}
	if e := d.failure.Load(); e != nil {
		return *e
	}
	return nil
}

// pending returns d.writes, or nil if d is nil.
func (d *directory) pending() *disk.Pending {
	if d == nil {
		return nil
	}
	return &d.writes
}

// fail takes the directory offline and keeps the first error. It does not block, so the caller may hold any lock.
// directoryWatcher then stops the directory's replicas.
func (d *directory) fail(err error) {
	if d == nil {
		return
	}
	err = fmt.Errorf("log directory %s is offline: %w", d.Path, err)
	if !errors.Is(err, ErrStorage) {
		err = fmt.Errorf("%w: %w", ErrStorage, err)
	}
	if d.failure.CompareAndSwap(nil, &err) {
		d.broken <- d
	}
}

// directories holds the log directories, and decides which of them has a replica.
type directories struct {
	// all has the order of log.dirs. The slice does not change after openDirectories.
	all []*directory
	// broken queues the failed directories for directoryWatcher.
	broken chan *directory
	// spaceChanges is space.changes of all directories.
	spaceChanges atomic.Int64
	// mu guards directory.replicas.
	mu sync.Mutex
}

// openDirectories opens the log directories and marks those that fail as offline. It returns an error if the only
// directory fails, or if a replica exists in two directories.
func openDirectories(cfg Config, counters *counters) (*directories, error) {
	ds := &directories{broken: make(chan *directory, len(cfg.Directories))}
	for _, c := range cfg.Directories {
		d := &directory{
			Directory: c, broken: ds.broken, diskSpace: cfg.Space, fs: cfg.Log.FS,
			counters: counters, logger: cfg.Logger, warnings: loglimit.New(cfg.Logger, time.Minute),
		}
		d.committer, d.space.changes = newCommitter(d, counters), &ds.spaceChanges
		ds.all = append(ds.all, d)
		if c.Failed != nil {
			err := fmt.Errorf("log directory %s is offline: %w: %w", c.Path, ErrStorage, c.Failed)
			d.failure.Store(&err)
			continue
		}
		strays, err := stray.Open(c.Path, d.logger)
		if err == nil {
			err = d.openJournal(cfg.Journal, cfg.Log)
		}
		if err != nil {
			d.fail(err)
			continue
		}
		d.strays, d.device = strays, stray.Device(c.Path)
		d.measure()
		if d.pathWatch, err = disk.WatchPath(filepath.Join(c.Path, stray.PartitionsDir)); err != nil {
			d.fail(err)
		}
	}
	if len(ds.all) == 1 {
		return ds, ds.all[0].err() // the broker cannot run without its only directory
	}
	return ds, ds.checkDuplicates()
}

// DoubleReplicaError is returned when a replica exists in two directories. The broker cannot determine which log is
// current, so the operator must remove one.
type DoubleReplicaError struct {
	ID fsm.PartitionID
	// First and Second are the paths of the two logs.
	First, Second string
}

// Error implements error.
func (e *DoubleReplicaError) Error() string {
	return fmt.Sprintf("replica exists in two log directories: %s and %s", e.First, e.Second)
}

// checkDuplicates returns an error if a replica exists in two directories, as Kafka's LogManager does.
func (ds *directories) checkDuplicates() error {
	found := map[fsm.PartitionID]*directory{}
	for _, d := range ds.online() {
		ids, err := d.strays.Partitions()
		if err != nil {
			d.fail(err)
			continue
		}
		for _, id := range ids {
			if first := found[id]; first != nil {
				return &DoubleReplicaError{ID: id, First: first.strays.PartitionDir(id), Second: d.strays.PartitionDir(id)}
			}
			found[id] = d
		}
	}
	return nil
}

// online returns the directories that have not failed.
func (ds *directories) online() []*directory {
	return slices.DeleteFunc(slices.Clone(ds.all), func(d *directory) bool { return d.err() != nil })
}

// checkpointedHighs reads the checkpoint of every directory.
func (ds *directories) checkpointedHighs() map[fsm.PartitionID]int64 {
	all := map[fsm.PartitionID]int64{}
	for _, d := range ds.online() {
		highs, err := readHighWatermarks(d.Path)
		if err != nil {
			d.logger.Warn("cannot read the high watermark checkpoint; using log start offsets", "dir", d.Path, "error", err)
		}
		maps.Copy(all, highs)
	}
	return all
}

// changes counts the changes to strays and the directory failures. It never decreases.
func (ds *directories) changes() (n uint64) {
	for _, d := range ds.all {
		if d.strays != nil {
			n += d.strays.Changes()
		}
		if d.err() != nil {
			n++
		}
	}
	return n
}

func (ds *directories) anyStrays() bool {
	return slices.ContainsFunc(ds.online(), func(d *directory) bool { return d.strays.Any() })
}

// DirectoryFailure is a log directory and the error that took it offline.
type DirectoryFailure struct {
	Directory
	Err error
}

// directoryWatcher takes failed directories offline.
type directoryWatcher struct {
	dirs         *directories
	partitions   *partitionSet
	stopFetching func(fsm.PartitionID)
	// failures is Manager.Failures. It has one slot for each directory.
	failures chan DirectoryFailure
	// abandoning has the goroutines that close the files of failed directories. run waits for them.
	abandoning sync.WaitGroup
}

// Failures returns a channel that receives each failed directory after its replicas have stopped. The channel never
// fills up.
func (m *Manager) Failures() <-chan DirectoryFailure { return m.watcher.failures }

// pathCheckInterval is how often the broker checks that its log directories still exist.
const pathCheckInterval = time.Second

// run stops the replicas of failed directories. It has its own goroutine, because the code that detects an
// I/O error may hold a partition's mutex.
func (w *directoryWatcher) run(ctx context.Context) {
	defer w.abandoning.Wait()
	tick := time.NewTicker(pathCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			w.dirs.checkPaths()
		case d := <-w.dirs.broken:
			w.takeOffline(d)
			w.failures <- DirectoryFailure{Directory: d.Directory, Err: d.err()}
		case <-ctx.Done():
			return
		}
	}
}

// checkPaths fails the directories that were deleted, moved or unmounted. Writes to open files would still succeed
// there, so the broker would acknowledge records that disappear when it exits. It also fails a directory that has
// become read-only, so that its leaderships move before the next write.
func (ds *directories) checkPaths() {
	for _, d := range ds.online() {
		if err := d.pathWatch.Check(); errors.Is(err, disk.ErrGone) {
			d.fail(err)
		} else if err := unix.Access(d.Path, unix.W_OK); errors.Is(err, unix.EROFS) {
			d.fail(err)
		}
	}
}

// takeOffline stops the roles of all replicas in a directory. It closes their files in the background, because that can
// block on a hung disk.
func (w *directoryWatcher) takeOffline(d *directory) {
	d.logger.Error("log directory failed; its replicas are offline", "dir", d.Path, "directory_id", d.ID, "error", d.err())
	var lost []*Partition
	for _, p := range w.partitions.all() {
		if p.dir == d {
			lost = append(lost, p)
			w.stopFetching(p.id)
			p.mu.Lock()
			p.fail(d.err())
			p.mu.Unlock()
		}
	}
	w.abandoning.Go(func() {
		for _, p := range lost {
			p.abandon()
		}
	})
}

// abandon closes the files of a log in a failed directory without writing to them.
func (p *Partition) abandon() {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	_ = p.log.Abandon() // the directory's failure has already been reported
}

// offline reports whether the partition's directory has failed.
func (p *Partition) offline() bool { return p.dir.err() != nil }
