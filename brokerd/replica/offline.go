package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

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

// Directories returns all log directories in the order of log.dirs. Err is nil for those that are online.
func (m *Manager) Directories() []DirectoryFailure {
	list := make([]DirectoryFailure, 0, len(m.dirs.all))
	for _, d := range m.dirs.all {
		list = append(list, DirectoryFailure{Directory: d.Directory, Err: d.err()})
	}
	return list
}
