package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// Each log directory keeps a reserve of free space, and gives it up in steps
// (docs/internals/design/partition-log.md#full-disks):
//
//	free space         the broker
//	below 2 reserves   applies retention every reclaimInterval, and makes mirrors wait
//	below 1 1/2        stops copying mirrored partitions
//	below 1 reserve    refuses producers, and makes its leaders refuse them
//	below 1/2          stops copying records, except those of coordinators
//	below 1/4          also refuses the records of coordinators, and stops compacting
//
// Writers stop before the copying does, so that a follower can still copy what its leader has already accepted.
const (
	// reserveShare and reserveBytesMax define the reserve: 1/8 of the disk, at most 256 MiB.
	reserveShare    = 8
	reserveBytesMax = 256 << 20
	// segmentShare limits a segment to 1/16 of the disk. Retention deletes whole segments, so it could free nothing if
	// one segment filled the disk.
	segmentShare = 16
	// spaceInterval is how often the free space is measured. Appends are subtracted from it in between.
	spaceInterval = time.Second
	// probeFile and probeBytes are the test write that shows whether a disk accepts writes again. The size is that of a
	// large record batch.
	probeFile  = "space-probe.tmp"
	probeBytes = 1 << 20
)

// space is an estimate of the free space in a log directory. Reading it never waits for the disk.
type space struct {
	// free is the measured free space minus later appends. total is the size of the disk, or 0 if it is unknown.
	free, total atomic.Int64
	// rejected is true from a write that failed for lack of space until a test write succeeds. It covers the limits that
	// free does not show: quotas and inodes.
	rejected atomic.Bool
	// full is true while producers are refused. It changes only under mu.
	full atomic.Bool
	mu   sync.Mutex
	// changes counts the changes that followers must report to their leaders. All directories share it.
	changes *atomic.Int64
}

func (s *space) reserve() int64 { return min(s.total.Load()/reserveShare, reserveBytesMax) }

// resumeAt is the free space at which producers are accepted again. It is above the reserve, so that the state does not
// change with every small file.
func (s *space) resumeAt() int64 { return s.reserve() + s.reserve()/8 }

// short reports whether the directory is full, or soon will be.
func (s *space) short() bool { return s.full.Load() || s.free.Load() < 2*s.reserve() }

// exhausted reports whether the space is too low even for urgent appends.
func (s *space) exhausted() bool { return s.free.Load() < s.reserve()/4 }

// watchSpace measures a directory until ctx ends. Each directory has its own goroutine, because its disk may hang.
func (d *directory) watchSpace(ctx context.Context) {
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	for d.err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			d.measure()
		}
	}
}

// measure updates the estimate from the disk. After an error it keeps the old one: checkPaths or the next write finds
// out whether the directory has failed.
func (d *directory) measure() {
	defer d.writes.End(d.writes.Begin())
	if d.testDue.Swap(false) || d.space.rejected.Load() {
		d.space.rejected.Store(!d.acceptsWrites())
	}
	free, total, err := d.diskSpace(d.Path)
	if err != nil {
		d.logger.Debug("cannot measure the free space", "dir", d.Path, "error", err)
		return
	}
	wasShort := d.space.short()
	d.space.total.Store(total)
	d.space.free.Store(free)
	if d.updateFull(); wasShort || d.space.short() {
		d.space.changes.Add(1) // a paused follower or a mirror may be able to continue
	}
}

// acceptsWrites writes, syncs and removes a test file. It returns false if there was no space for it.
func (d *directory) acceptsWrites() bool {
	fsys, name := cmp.Or[vfs.FS](d.fs, vfs.OSFS{}), filepath.Join(d.Path, probeFile)
	f, err := fsys.Open(name, true)
	if err == nil {
		_, err = f.WriteAt(make([]byte, probeBytes), 0)
		err = errors.Join(err, f.Sync(), f.Close(), fsys.Remove(name))
	}
	if errors.Is(err, syscall.EIO) {
		d.fail(err)
	}
	return !disk.IsFull(err)
}

// updateFull derives space.full from the estimate, and logs a change.
func (d *directory) updateFull() {
	s := &d.space
	s.mu.Lock()
	free, was := s.free.Load(), s.full.Load()
	full := s.rejected.Load() || free < s.reserve() || was && free < s.resumeAt()
	s.full.Store(full)
	s.mu.Unlock()
	if full == was {
		return
	}
	s.changes.Add(1)
	if full {
		d.logger.Warn("log directory is full; refusing records until space is freed",
			"dir", d.Path, "free_bytes", max(free, 0),
			"reserved_bytes", s.reserve(), "write_rejected", s.rejected.Load())
		return
	}
	d.logger.Info("log directory has free space again", "dir", d.Path, "free_bytes", free)
}

// freeBytes measures the space that the broker can use. That is 0 while a quota or a lack of inodes rejects writes.
func (d *directory) freeBytes() (int64, error) {
	if d.space.rejected.Load() && !d.acceptsWrites() {
		return 0, nil
	}
	free, _, err := d.diskSpace(d.Path)
	return free, err
}

// spend subtracts an append from the estimate. Like the methods below, it accepts a nil d.
func (d *directory) spend(bytes int) {
	if d != nil && d.space.free.Add(-int64(bytes)) < d.space.reserve() &&
		!d.space.full.Load() && d.space.total.Load() > 0 {
		d.updateFull()
	}
}

// short is space.short.
func (d *directory) short() bool { return d != nil && d.space.short() }

// noteFull marks the directory as full and adds ErrNoSpace to err, if err is a write that did not fit and did no harm.
// It returns other errors unchanged.
func (d *directory) noteFull(err error) error {
	if !errors.Is(err, partlog.ErrNoSpace) || errors.Is(err, partlog.ErrStorage) {
		return err
	}
	d.writeRejected()
	return fmt.Errorf("%w: %w", ErrNoSpace, err)
}

// writeRejected records that a write failed for lack of space.
func (d *directory) writeRejected() {
	if d != nil {
		d.space.rejected.Store(true)
		d.updateFull()
	}
}

// checkSpace returns ErrNoSpace if a leader must refuse an append.
func (d *directory) checkSpace(urgent bool) error {
	if d == nil || !d.space.full.Load() || urgent && !d.space.exhausted() {
		return nil
	}
	return fmt.Errorf("%w: %s has %d bytes free and reserves %d; lower retention.ms, or delete topics or records",
		ErrNoSpace, d.Path, max(d.space.free.Load(), 0), d.space.reserve())
}

// segmentBytes returns segment.bytes, or less on a small disk.
func (d *directory) segmentBytes(configured int32) int64 {
	if d == nil || d.space.total.Load() == 0 {
		return int64(configured)
	}
	return min(int64(configured), d.space.total.Load()/segmentShare)
}

// spaceCondition returns what this follower reports about its free space. mu must not be held.
func (p *Partition) spaceCondition() condition {
	if !p.dir.short() {
		return conditionHealthy
	}
	s := &p.dir.space
	p.mu.Lock()
	mirrored := p.settings.Mirrored
	p.mu.Unlock()
	switch {
	case mirrored && (s.full.Load() || s.free.Load() < s.reserve()*3/2):
		return conditionPaused // also outside the ISR, where the mirror does not wait for it
	case mirrored:
		return conditionShort
	case !s.full.Load():
		return conditionHealthy
	}
	urgent := fsm.IsInternalTopic(p.topic) // a full disk must not stop the coordinators
	if s.exhausted() || !urgent && (s.rejected.Load() || s.free.Load() < s.reserve()/2) {
		return conditionPaused
	}
	return conditionFull
}

// checkSpace returns ErrNoSpace if this leader's disk or that of an in-sync follower is full. A full follower outside
// the ISR does not stop the partition. mu must be held.
//
// Nor does one that has stopped fetching.
// It cannot report new space, and it leaves the ISR only once it lacks a record.
func (p *Partition) checkSpace(urgent bool, v view) error {
	if err := p.dir.checkSpace(urgent); err != nil || urgent {
		return err
	}
	for _, id := range p.leader.isr.maximal() {
		if f := p.leader.followers[id]; f != nil && f.condition >= conditionFull && v.now.Sub(f.fetched) <= v.lag {
			return fmt.Errorf("%w: broker %d, which is in the ISR, has reached its reserve; lower retention.ms, or delete topics or records", ErrNoSpace, id)
		}
	}
	return nil
}

// copyRecords appends fetched batches as a follower. It returns ErrNoSpace if they must wait. The disk may have filled
// up since the fetch was sent.
func (p *Partition) copyRecords(records []byte, leaderEpoch int32) error {
	if len(records) == 0 {
		return nil
	}
	if p.spaceCondition() == conditionPaused {
		return ErrNoSpace
	}
	defer p.dir.pending().End(p.dir.pending().Begin())
	_, err := p.log.AppendAsFollower(records, leaderEpoch)
	if err == nil {
		p.dir.spend(len(records))
	}
	return p.dir.noteFull(err)
}
