package replica

import (
	"cmp"
	"slices"
	"time"
)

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

// WriteState reports whether the directory at that position of log.dirs is full, and for how long its oldest write or sync
// has not returned. Its cost is constant.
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
