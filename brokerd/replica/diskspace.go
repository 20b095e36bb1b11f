package replica

import (
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// spaceInterval is how old the knowledge of the free space may be. In between, appends are counted.
	spaceInterval = time.Second
	// reserveShare and spaceKeptMax are what partitions that have no other replica leave free: a part of the disk, at most so many
	// bytes. Metadata and committed offsets go on in it, and topics can be deleted.
	reserveShare    = 32
	reserveBytesMax = 64 << 20
)

// space is what is known of the free space under a log directory.
type space struct {
	// checkedAt is when it was last asked for, in nanoseconds since 1970.
	checkedAt atomic.Int64
	// free is what was free then, less what was appended since; kept is what must stay free.
	free, reserve atomic.Int64
	// low is set while records are refused.
	low atomic.Bool
}

// reserveSpace takes the room for an append, or returns ErrNoSpace. An urgent one may use half of what is kept free. It is for the leader that
// is alone in the ISR: others write until the disk fails, so that a broker with room becomes the leader (ADR 0035).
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
			d.logger.Warn("a log directory is nearly full: partitions without another in-sync replica refuse records", "directory", d.Path, "free_bytes", left, "kept_free_bytes", kept)
		}
		return fmt.Errorf("%w: %d bytes are left, %d stay free; delete topics or records", ErrNoSpace, max(left, 0), kept)
	}
	if !urgent && s.low.Swap(false) {
		d.logger.Info("a log directory has room again", "directory", d.Path)
	}
	return nil
}
