package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Directories returns all log directories in the order of log.dirs. Err is nil for those that are online.
func (m *Manager) Directories() []DirectoryFailure {
	list := make([]DirectoryFailure, 0, len(m.dirs.all))
	for _, d := range m.dirs.all {
		list = append(list, DirectoryFailure{Directory: d.Directory, Err: d.err()})
	}
	return list
}

const (
	// largestTopicsMax is the length of DirectoryHealth.Largest.
	largestTopicsMax = 5
	// plentyShare is the part of a disk, 1/4, that counts as plenty of free space.
	plentyShare = 4
)

// DirectoryHealth is the state of a log directory.
type DirectoryHealth struct {
	Directory
	// Err is the error that took the directory offline, or nil.
	Err error
	// Full is true while the directory refuses records for lack of space.
	Full bool
	// Waiting is for how long the oldest write or sync has not returned.
	Waiting time.Duration
	// FreeBytes and TotalBytes are from the last measurement, or 0. Below ReserveBytes the directory is full.
	FreeBytes, TotalBytes, ReserveBytes int64
	// Largest lists the largest topics, the largest first. It is empty while there is plenty of space.
	Largest []TopicSize
	// JournalDamage is set if the journal could not restore all records at this start. NoJournal says why a journal is
	// needed and could not be created.
	JournalDamage, NoJournal string
}

// TopicSize is the size of a topic's logs in one directory.
type TopicSize struct {
	Topic     string
	SizeBytes int64
}

// DirectoryHealth describes the log directories in the order of log.dirs. It waits neither for a disk nor for a
// partition's lock, so it works while a disk hangs.
func (m *Manager) DirectoryHealth() []DirectoryHealth {
	list := make([]DirectoryHealth, 0, len(m.dirs.all))
	for _, d := range m.dirs.all {
		h := DirectoryHealth{
			Directory: d.Directory, Err: d.err(), Full: d.space.full.Load(), Waiting: d.writes.Longest(),
			FreeBytes: max(d.space.free.Load(), 0), TotalBytes: d.space.total.Load(), ReserveBytes: d.space.reserve(),
		}
		h.JournalDamage, h.NoJournal = *cmp.Or(d.journal.damage.Load(), new("")), *cmp.Or(d.journal.absence.Load(), new(""))
		if h.Full || h.FreeBytes < h.TotalBytes/plentyShare {
			h.Largest = d.largestTopics(m.partitions.all())
		}
		list = append(list, h)
	}
	return list
}

// WriteState reports whether the directory at that position of log.dirs is full, and for how long its oldest write or
// sync has not returned. Its cost is constant.
func (m *Manager) WriteState(index int) (full bool, waiting time.Duration) {
	d := m.dirs.all[index]
	return d.space.full.Load(), d.writes.Longest()
}

func (d *directory) largestTopics(held []*Partition) []TopicSize {
	sizes := map[string]int64{}
	for _, p := range held {
		if size := p.log.SizeBytes(); p.dir == d && size > 0 {
			sizes[p.topic] += size
		}
	}
	list := make([]TopicSize, 0, len(sizes))
	for topic, size := range sizes {
		list = append(list, TopicSize{topic, size})
	}
	slices.SortFunc(list, func(a, b TopicSize) int {
		return cmp.Or(cmp.Compare(b.SizeBytes, a.SizeBytes), cmp.Compare(a.Topic, b.Topic))
	})
	return list[:min(len(list), largestTopicsMax)]
}

// LogDir describes a log directory and its replicas, for DescribeLogDirs.
type LogDir struct {
	Path string
	// Err is set if the directory is offline or could not be queried. The fields below are then zero.
	Err error
	// TotalBytes and UsableBytes are the size and the free space of the file system.
	TotalBytes, UsableBytes int64
	// Cordoned is set if the directory gets no new replicas.
	Cordoned bool
	// Replicas is sorted by topic and partition.
	Replicas []Held
}

// Held describes one replica on this broker.
type Held struct {
	ID    fsm.PartitionID
	Topic string
	// SizeBytes is the size of the log's record batches on disk.
	SizeBytes int64
	// Lag is the number of offsets between the log end offset and the high watermark, if the log is behind.
	Lag int64
}

// LogDirs describes the log directories in the order of log.dirs. It includes the replicas that wanted selects, or all
// if that is nil.
func (m *Manager) LogDirs(wanted func(topic string, partition int32) bool) []LogDir {
	held := map[*directory][]*Partition{}
	for _, p := range m.partitions.all() {
		if wanted == nil || wanted(p.topic, p.id.Partition) {
			held[p.dir] = append(held[p.dir], p)
		}
	}
	list := make([]LogDir, 0, len(m.dirs.all))
	for _, d := range m.dirs.all {
		list = append(list, d.describe(held[d]))
	}
	return list
}

func (d *directory) describe(held []*Partition) LogDir {
	dir := LogDir{Path: d.Path, Err: d.err()}
	if dir.Err != nil {
		return dir
	}
	var st unix.Statfs_t
	if err := unix.Statfs(d.Path, &st); err != nil {
		dir.Err = fmt.Errorf("get the disk space of %s: %w: %w", d.Path, ErrStorage, err)
		return dir
	}
	dir.TotalBytes, dir.UsableBytes = int64(st.Blocks)*int64(st.Bsize), int64(st.Bavail)*int64(st.Bsize) //nolint:gosec,unconvert // types differ between systems
	dir.Cordoned = d.Cordoned
	for _, p := range held {
		dir.Replicas = append(dir.Replicas, p.size())
	}
	slices.SortFunc(dir.Replicas, func(a, b Held) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
	return dir
}

func (p *Partition) size() Held {
	p.mu.Lock()
	high := p.highWatermark()
	p.mu.Unlock()
	return Held{ID: p.id, Topic: p.topic, SizeBytes: p.log.SizeBytes(), Lag: max(0, high-p.log.EndOffset())}
}

// LogSize is the size of a replica's log.
type LogSize struct {
	ID    fsm.PartitionID
	Bytes int64
}

// Usage returns the space of the online directories, and appends the size of each replica in them to sizes. FileSystem
// is only the device number. ok is false if a log was removed meanwhile, because a disk that was just relieved would
// still look full.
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
