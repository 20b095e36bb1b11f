package replica

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/internal/disk"
)

// truncationPoint returns the offset to which a follower truncates after the leader reported a diverging epoch
// (KIP-101, KIP-279). own looks up the end of an epoch in the follower's log, or returns (-1, -1). end is the
// follower's log end offset.
//
// Truncation may take several rounds. For example, the leader has epochs 1 and 3, and the follower has 1, 2 and 4. The
// leader reports the end of epoch 3, which the follower lacks, so the follower truncates to the end of its epoch 2. The
// next fetch returns the end of epoch 1, which both have.
func truncationPoint(diverging EpochEnd, own func(leaderEpoch int32) (int32, int64), end int64) int64 {
	ownEpoch, ownEnd := own(diverging.Epoch)
	switch {
	case ownEpoch == noEpoch:
		return min(diverging.EndOffset, end)
	case ownEpoch != diverging.Epoch:
		return min(ownEnd, end)
	default:
		return min(ownEnd, diverging.EndOffset, end)
	}
}

// truncate removes the diverging end of a follower's log. It reaches below the high watermark only after an unclean
// election (I17). keepTail has saved the records.
func (p *Partition) truncate(diverging EpochEnd, high int64) (truncation, error) {
	end := p.log.EndOffset()
	to := truncationPoint(diverging, p.log.EndOffsetForEpoch, end)
	if to < p.log.StartOffset() {
		return truncation{from: end, to: to, high: high}, p.restartAt(to)
	}
	if to < p.log.TruncationFloor() {
		// This happens only after an unclean election. Compaction removed older values in favour of records that are
		// now being truncated, so the follower must fetch the whole log again.
		start := p.log.StartOffset()
		return truncation{from: end, to: start, high: high}, p.restartAt(start)
	}
	if err := p.log.TruncateTo(to); errors.Is(err, partlog.ErrNoSpace) && !errors.Is(err, partlog.ErrStorage) {
		return truncation{}, fmt.Errorf("%s is not truncated to %d until its disk has more free space: %w", p.name(), to, err)
	} else if errors.Is(err, partlog.ErrCorruptBatch) {
		p.noteDamage(&partlog.Damage{Offset: to, Err: err})
		return truncation{}, p.rejectRole(fmt.Errorf("truncate %s to %d: %w: %w", p.name(), to, ErrUnreadable, err))
	} else if err != nil {
		return truncation{}, fmt.Errorf("truncate %s to %d: %w: %w", p.name(), to, ErrStorage, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower != nil {
		p.follower.truncated(p.log.EndOffset())
	}
	return truncation{from: end, to: p.log.EndOffset(), high: high}, nil
}

// restartAt deletes all records and continues with an empty log at offset.
func (p *Partition) restartAt(offset int64) error {
	from, to := p.log.StartOffset(), p.log.EndOffset()
	switch err := p.log.TruncateFullyAndStartAt(offset); {
	case !errors.Is(err, partlog.ErrStorage) && (errors.Is(err, partlog.ErrNoSpace) || disk.IsOutOfFiles(err)):
		// It has no files yet.
		return fmt.Errorf("reset the log of %s to offset %d: %w", p.name(), offset, p.dir.noteFull(err))
	case err != nil:
		return fmt.Errorf("reset the log of %s to offset %d: %w: %w", p.name(), offset, ErrStorage, err)
	}
	p.logDeleted(from, to, "the log is copied again from the leader")
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower != nil {
		p.follower.high = offset
	}
	return nil
}

// truncation records the log end offset before and after a truncation, and the high watermark before it.
type truncation struct {
	from, to, high int64
	kept           keptTail
}

// none reports whether the log end offset is unchanged.
func (t truncation) none() bool { return t.from == t.to }

// belowHigh reports whether committed records were removed.
func (t truncation) belowHigh() bool { return t.to < t.high }
