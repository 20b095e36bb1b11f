package replica

import (
	"context"
	"errors"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
)

// DirectoryFailure tells that a log directory is offline.
type DirectoryFailure struct {
	Directory
	// Err is why.
	Err error
}

// Failures tells of each directory that failed while the broker runs, when its replicas have lost their roles. There is room
// for all of them.
func (m *Manager) Failures() <-chan DirectoryFailure { return m.failures }

// pathCheckInterval is the pause between two looks at whether the log directories are still there.
const pathCheckInterval = time.Second

// watchDirectories takes directories offline that fail.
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

// checkPaths fails the directories that were deleted, moved or unmounted. The files that are open can still be written, so that no write
// would fail, and records would be acknowledged that are gone with this process.
func (m *Manager) checkPaths() {
	for _, d := range m.online() {
		if err := d.pathWatch.Check(); errors.Is(err, disk.ErrGone) {
			d.fail(err)
		}
	}
}

// takeOffline ends the roles of all replicas in a directory. First nobody serves them any more, then their files are let go of:
// that may wait for a disk that hangs.
func (m *Manager) takeOffline(d *directory) {
	m.logger.Error("a log directory failed: its replicas are offline, the others go on", "directory", d.Path, "directory_id", d.ID, "error", d.err())
	var lost []*Partition
	for _, p := range m.openPartitions() {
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

// abandon lets go of the files of a log whose directory failed.
func (p *Partition) abandon() {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	_ = p.log.Abandon() // the disk has failed, and nothing can be lost by it any more
}

// offline tells whether the partition's directory is.
func (p *Partition) offline() bool { return p.dir.err() != nil }

// Directories tells of each log directory why it is offline, nil if it is not, in the order of the configuration.
func (m *Manager) Directories() []DirectoryFailure {
	list := make([]DirectoryFailure, 0, len(m.dirs))
	for _, d := range m.dirs {
		list = append(list, DirectoryFailure{Directory: d.Directory, Err: d.err()})
	}
	return list
}

// unopenedIDs lists the replicas that the metadata gives to this broker and that it could not open.
func (m *Manager) unopenedIDs() []fsm.PartitionID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	list := make([]fsm.PartitionID, 0, len(m.unopened))
	for id := range m.unopened {
		list = append(list, id)
	}
	return list
}
