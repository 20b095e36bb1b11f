package replica

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/fsm"
)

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

// LogDirs describes the log directories in the order of log.dirs. It includes the replicas that wanted selects, or all if
// that is nil.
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
