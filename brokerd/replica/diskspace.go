package replica

import (
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// spaceInterval is how long a measurement of the free space is reused. Appends are subtracted from it in between.
	spaceInterval = time.Second
	// reserveShare and reserveBytesMax define the space that a leader without in-sync followers leaves free: 1/32 of
	// the disk, at most 64 MiB. The broker needs it to write metadata and committed offsets, and to delete topics.
	reserveShare    = 32
	reserveBytesMax = 64 << 20
)

// space is an estimate of the free space in a log directory.
type space struct {
	// checkedAt is the time of the last measurement, in Unix nanoseconds.
	checkedAt atomic.Int64
	// free is the measured free space minus later appends. reserve is the space that must stay free.
	free, reserve atomic.Int64
	// low is true while appends are rejected, so that only changes are logged.
	low atomic.Bool
}

// freeBytes measures the free space on the directory's disk.
func (d *directory) freeBytes() (int64, error) {
	free, _, err := d.diskSpace(d.Path)
	return free, err
}

// reserveSpace accounts for an append, or returns ErrNoSpace. An urgent append may use half of the reserve.
//
// Only a leader that is alone in the ISR calls it. Other leaders write until the disk is full and the directory fails,
// because a replica with free space then takes over (ADR 0035).
func (d *directory) reserveSpace(bytes int, urgent bool, now time.Time) error {
	if d == nil {
		return nil
	}
	s := &d.space
	if last := s.checkedAt.Load(); now.UnixNano()-last >= int64(spaceInterval) && s.checkedAt.CompareAndSwap(last, now.UnixNano()) {
		free, total, err := d.diskSpace(d.Path)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrStorage, err)
		}
		s.reserve.Store(min(total/reserveShare, reserveBytesMax))
		s.free.Store(free)
	}
	kept := s.reserve.Load()
	if urgent {
		kept /= 2
	}
	if left := s.free.Add(-int64(bytes)); left < kept {
		s.free.Add(int64(bytes))
		if !s.low.Swap(true) {
			d.logger.Warn("log directory nearly full; rejecting writes to partitions with no other in-sync replica", "dir", d.Path, "free_bytes", left, "reserved_bytes", kept)
		}
		return fmt.Errorf("%w: %d bytes would be left and %d are reserved; free disk space, or delete topics or records", ErrNoSpace, max(left, 0), kept)
	}
	if !urgent && s.low.Swap(false) {
		d.logger.Info("log directory has free space again", "dir", d.Path)
	}
	return nil
}
