package replica

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/fsm"
)

// LogDir is a log directory with what is in it.
type LogDir struct {
	// Path of the directory.
	Path string
	// Err is why it is offline, or why it could not be looked at; nil if all is well. Then nothing else is told of it.
	Err error
	// TotalBytes of its file system, and how many of them are still usable.
	TotalBytes, UsableBytes int64
	// Replicas by topic and partition.
	Replicas []Held
}

// Held is one replica that this broker holds.
type Held struct {
	// ID of the partition, Topic its name.
	ID    fsm.PartitionID
	Topic string
	// SizeBytes of its record batches on disk.
	SizeBytes int64
	// Lag is how many offsets it is behind the high watermark that it knows of.
	Lag int64
}

// LogDirs describes what this broker holds, directory by directory in the order of the configuration.
func (m *Manager) LogDirs() []LogDir {
	held := map[*directory][]*Partition{}
	for _, p := range m.openPartitions() {
		held[p.dir] = append(held[p.dir], p)
	}
	list := make([]LogDir, 0, len(m.dirs))
	for _, d := range m.dirs {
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
		dir.Err = fmt.Errorf("ask for the space of %s: %w: %w", d.Path, ErrStorage, err)
		return dir
	}
	dir.TotalBytes, dir.UsableBytes = int64(st.Blocks)*int64(st.Bsize), int64(st.Bavail)*int64(st.Bsize) //nolint:gosec,unconvert // types differ between systems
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
