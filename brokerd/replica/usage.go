package replica

import (
	"sync/atomic"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// removals counts the moves to stray/ and the purges. During one, a log is neither a replica, nor a stray, nor free space.
type removals struct{ begun, ended atomic.Int64 }

// begin counts a removal, and returns the function that ends it.
func (r *removals) begin() (end func()) {
	r.begun.Add(1)
	return func() { r.ended.Add(1) }
}

// LogSize is the size of a replica's log.
type LogSize struct {
	ID    fsm.PartitionID
	Bytes int64
}

// Usage returns the space of the online directories, and appends the size of each replica in them to sizes. FileSystem is
// only the device number. ok is false if a log was removed meanwhile, because a disk that was just relieved would still
// look full.
func (m *Manager) Usage(sizes []LogSize) (dirs []*controllerv1.DirectoryUsage, _ []LogSize, ok bool) {
	ended := m.strays.removals.ended.Load()
	for p := range sleep.Spread(m.partitions.all()) {
		if p.dir.err() == nil {
			sizes = append(sizes, LogSize{p.id, p.log.SizeBytes()})
		}
	}
	for _, d := range m.dirs.online() {
		u, err := d.usage(m.strays.freeBytesMin >= 0 && m.images.mayDelete())
		if err != nil {
			m.logger.Debug("cannot measure the usage of a log directory", "dir", d.Path, "error", err)
		}
		dirs = append(dirs, u)
	}
	return dirs, sizes, m.strays.removals.begun.Load() == ended
}

// usage measures d. reclaimable is true if its strays may be deleted early. With an error, it returns what it
// could measure.
func (d *directory) usage(reclaimable bool) (*controllerv1.DirectoryUsage, error) {
	u := &controllerv1.DirectoryUsage{Directory: d.ID.Bytes(), FileSystem: d.device, ReserveBytes: d.space.reserve()}
	free, total, err := d.diskSpace(d.Path)
	if err != nil {
		return u, err
	}
	if u.CapacityBytes = total; !d.space.rejected.Load() {
		u.FreeBytes = free
	}
	if reclaimable {
		u.ReclaimableBytes, err = d.strays.Bytes()
	}
	return u, err
}
