package partlog

import (
	"errors"
	"io"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// Recovery needs the index, the aborted transactions and the producers at the place where its scan begins. A checkpoint
// and a clean close therefore save all three for the flushed part of the active segment
// (docs/internals/design/partition-log.md#checkpoints):
//
//	segment 200   [--------------------250-------270---------]
//	               index files and      |         |
//	               250.snapshot         scan      checksums, from the recovery point on
//
// The files are those of a sealed segment, and describe a prefix of this one. They stay valid while it grows. A
// truncation or a recovery that shortens the prefix deletes them.

// savedState is the state of a log after a prefix of one segment.
type savedState struct {
	segment *segment
	// head.logBytes is the size of the prefix.
	head  indexHead
	index *index
	// aborts is noTransactions if the prefix has no transactional batch.
	aborts   *abortIndex
	snapshot *pendingSnapshot
}

// dueState captures the state of the active segment, or returns nil if too little was flushed since it was saved.
// flushing is true if the caller flushes in any case. l.disk and l.writer must be held.
//
// Saving rewrites the whole index. So it waits for as many new bytes as the index has, or a slow durable partition
// would write mostly indexes. Recovery reads at most that much below the recovery point.
func (l *Log) dueState(flushing bool) *savedState {
	s := l.view.Load().active()
	flushed, entries := s.synced, s.index.Load().entries
	if flushing {
		flushed = s.size.Load()
	}
	if flushed-s.savedBytes < int64(max(l.opts.IndexIntervalBytes, len(entries)*indexEntryBytes)) {
		return nil
	}
	x, head := s.currentIndex()
	return &savedState{segment: s, head: head, index: x, aborts: s.aborts.Load(), snapshot: l.producers.encode(l.next)}
}

// saveState writes a state whose records are flushed. It syncs nothing, because recovery can do without these files.
// l.disk must be held.
func (l *Log) saveState(state *savedState) error {
	s, fsys := state.segment, l.opts.FS
	offsets, err := l.snapshotOffsets()
	// An existing snapshot may be durable, and the only trace of deleted batches.
	if err == nil && !slices.Contains(offsets, state.snapshot.offset) {
		err = writeSealed(fsys, snapshotName(l.dir, state.snapshot.offset), state.snapshot.sealed(), false)
	}
	if err != nil {
		return err
	}
	s.savedBytes = 0
	if state.aborts != noTransactions {
		if err := s.writeAborts(state.aborts, state.head.logBytes); err != nil {
			return err
		}
	}
	if err := s.writeIndex(state.index, state.head); err != nil {
		return err
	}
	s.savedBytes = state.head.logBytes
	return l.pruneSnapshots()
}

// resume moves the beginning of the scan to the end of the saved prefix of s. It reports whether it did. If any part of
// the state is missing or damaged, the scan begins at the segment's first batch, and that scan reports I/O errors.
//
// The prefix must end at or below the recovery point, and have a snapshot. Those two rules exclude files that outlived
// their batches: whatever removes batches first lowers the point and deletes the snapshots.
func (r *recovery) resume(s *segment, epochs epochHistory) bool {
	x, head, err := readIndexFile(s.opts.FS, s.dir, s.base)
	if err != nil || head.base != s.base || head.logBytes <= 0 || head.logBytes > s.size.Load() {
		return false
	}
	last, end, err := s.prefixEnd(x, head.logBytes)
	if err != nil || end > r.point {
		return false
	}
	aborts := noTransactions
	if head.transactional {
		if aborts, err = s.readAborts(head.logBytes); err != nil {
			return false
		}
	}
	ps, err := readSnapshot(s.opts.FS, s.dir, end, s.opts.MaxProducers)
	if err != nil {
		return false
	}
	s.restoreIndex(x, head)
	s.aborts.Store(aborts)
	s.synced = head.logBytes
	r.end, r.producers = end, ps
	if r.epochs = epochs.truncateEnd(end); len(r.epochs) == 0 {
		r.epochs = epochHistory{last} // the saved history begins at the log start offset, which has passed the prefix
	}
	return true
}

// prefixEnd returns the last batch of the segment's first size bytes, and the offset after it. It reads from the last
// entry of x, and returns an error if the batches do not match that entry or do not end at size.
func (s *segment) prefixEnd(x *index, size int64) (last epochEntry, end int64, err error) {
	var from indexEntry
	if n := len(x.entries); n > 0 {
		from = x.entries[n-1]
	}
	end = s.base + int64(from.relative)
	window := seekWindows.Get().(*[]byte)
	defer seekWindows.Put(window)
	err = s.withFile(func(file vfs.File) error {
		w := walker{file: file, position: int64(from.position), limit: size, window: *window}
		for {
			h, err := w.header()
			switch {
			case errors.Is(err, io.EOF):
				return nil
			case err != nil:
				return err
			case h.BaseOffset != end || h.LeaderEpoch < 0:
				return ErrCorruptBatch
			}
			last, end = epochEntry{h.LeaderEpoch, h.BaseOffset}, h.NextOffset()
			w.skip(h)
		}
	})
	return last, end, err
}

// producersAtBase returns the producer state before the first batch of the scan, or nil if no file has it.
func (r *recovery) producersAtBase() *producers {
	l := r.log
	if r.checked == 0 && (r.end == 0 || len(offsetsOf(r.names, snapshotSuffix)) == 0) {
		return newProducers(l.opts.MaxProducers)
	}
	// loadProducers finds another, or reports the error
	ps, _ := readSnapshot(l.opts.FS, l.dir, r.end, l.opts.MaxProducers)
	return ps
}
