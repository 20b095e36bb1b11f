package replica

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/disk"
)

// DirectoryFailure is a log directory and the error that took it offline.
type DirectoryFailure struct {
	Directory
	Err error
}

// Failures returns a channel that receives each failed directory after its replicas have stopped. The channel never
// fills up.
func (m *Manager) Failures() <-chan DirectoryFailure { return m.failures }

// pathCheckInterval is how often the broker checks that its log directories still exist.
const pathCheckInterval = time.Second

// watchDirectories stops the replicas of failed directories. It has its own goroutine, because the code that detects an
// I/O error may hold a partition's mutex.
func (m *Manager) watchDirectories(ctx context.Context) {
	tick := time.NewTicker(pathCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.checkPaths()
		case d := <-m.broken:
			m.takeOffline(d)
			m.failures <- DirectoryFailure{Directory: d.Directory, Err: d.err()}
		case <-ctx.Done():
			return
		}
	}
}

// checkPaths fails the directories that were deleted, moved or unmounted. Writes to open files would still succeed
// there, so the broker would acknowledge records that disappear when it exits. It also fails a directory that has
// become read-only, so that its leaderships move before the next write.
func (m *Manager) checkPaths() {
	for _, d := range m.online() {
		if err := d.pathWatch.Check(); errors.Is(err, disk.ErrGone) {
			d.fail(err)
		} else if err := unix.Access(d.Path, unix.W_OK); errors.Is(err, unix.EROFS) {
			d.fail(err)
		}
	}
}

// takeOffline stops the roles of all replicas in a directory. It closes their files in the background, because that can
// block on a hung disk.
func (m *Manager) takeOffline(d *directory) {
	m.logger.Error("log directory failed; its replicas are offline", "dir", d.Path, "directory_id", d.ID, "error", d.err())
	var lost []*Partition
	for _, p := range m.partitions.all() {
		if p.dir == d {
			lost = append(lost, p)
			m.fetchers.release(p.id)
			p.mu.Lock()
			p.fail(d.err())
			p.mu.Unlock()
		}
	}
	m.running.Go(func() {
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
	list := make([]DirectoryFailure, 0, len(m.dirs))
	for _, d := range m.dirs {
		list = append(list, DirectoryFailure{Directory: d.Directory, Err: d.err()})
	}
	return list
}
