package partlog

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const logSuffix = ".log"

// Log is the log of one partition. Create it with Open.
//
// Three locks order its changes. They are acquired in this order:
//
//   - cleaner is held for a whole compaction.
//   - disk is held for slow file operations: flush, truncation, retention and close.
//   - writer is held to append and to publish a new view.
//
// With a single lock, every append would wait for any running fsync. Here an append needs only writer.
//
// Readers take no lock unless they overlap with a truncation, or raise a file's mark; see Log.readConsistent and
// sent.go.
type Log struct {
	dir       string
	opts      Options
	recovered Recovered

	disk, writer gate
	// ending asks the holder of cleaner to stop, because the log is being closed.
	cleaner gate
	ending  atomic.Bool

	// Readers use view, end, flushed, undecided and generation without a lock.
	view atomic.Pointer[view]
	// end is EndOffset.
	end atomic.Int64
	// flushed is FlushedOffset. It changes only under disk.
	flushed atomic.Int64
	// journaled is the offset below which the journal has all records that are not flushed, or 0.
	journaled atomic.Int64
	// transactionalEnd is TransactionalEnd. It changes only under writer, and before end.
	transactionalEnd atomic.Int64
	// undecided is the state behind LastStableOffset. It changes only under writer.
	undecided atomic.Pointer[undecided]
	// generation is a sequence lock. It is odd while a truncation or compaction changes existing data. A reader retries
	// if it changed during the read.
	generation atomic.Uint64

	// cleaned is CleanedOffset, and cleaning the offset in the file cleaningName, or 0. They change only under disk.
	cleaned, cleaning atomic.Int64

	// failure, once set, is returned by all writes.
	failure atomic.Pointer[error]
	closed  atomic.Bool
	// untouched is true if the log is blank, or has not changed since the last clean close. Close then has nothing to
	// write. A leader epoch without records is not a change; see KeepLatestEpoch.
	untouched atomic.Bool
	// unmarkable is true if the file system cannot store the marks of sent.go. Reads then return no regions.
	unmarkable atomic.Bool
	// complete is Complete. It changes only under disk.
	complete atomic.Bool
	// wasCut is Cut.
	wasCut atomic.Bool
	// verified holds checksums of the last arguments of verifyOnce.
	verified [8]atomic.Uint32

	// mark is nil unless the log may use a journal. It changes only under both disk and writer.
	mark atomic.Pointer[journalMark]

	// next is end, for the holder of writer. writer guards next, blank, producers and snapshot.
	next int64
	// blank is true while the log has no files; see open.go.
	blank     bool
	producers *producers
	// snapshot is the producer state at the last roll or truncation, or from recovery. Retain writes it to disk.
	snapshot *pendingSnapshot
	// savedPoint is the recovery point in partition.meta. disk guards it and the following fields.
	savedPoint int64
	// epochsSaved is the content of leader-epochs. epochsUnsaved is true if that file is damaged or was removed.
	epochsSaved   epochHistory
	epochsUnsaved bool
	// foundSynced is true once the directory and its parent have been synced. The previous process may have crashed
	// before it synced them.
	foundSynced bool
}

// view is an immutable snapshot of the log's structure.
//
// A writer builds a new view under Log.writer and swaps the pointer. An ordinary append needs no new view, because the
// segment's size and the log's end are separate atomics. Holding a view does not keep its files on disk, so reads go
// through Log.readConsistent.
type view struct {
	// segments is sorted by base offset and never empty. The last one is the active segment.
	segments []*segment
	start    int64
	epochs   epochHistory
}

func (v *view) active() *segment { return v.segments[len(v.segments)-1] }

// Recovered returns what Open had to repair.
func (l *Log) Recovered() Recovered { return l.recovered }

// Dir returns the log's directory.
func (l *Log) Dir() string { return l.dir }

// StartOffset returns the log start offset, the first offset that can be read.
func (l *Log) StartOffset() int64 { return l.view.Load().start }

// EndOffset returns the log end offset, one past the last readable record.
func (l *Log) EndOffset() int64 { return l.end.Load() }

// FlushedOffset returns the offset below which the segments are known to be on disk. See also DurableOffset.
func (l *Log) FlushedOffset() int64 { return l.flushed.Load() }

// SizeBytes returns the total size of the segments.
func (l *Log) SizeBytes() int64 {
	var sum int64
	for _, s := range l.view.Load().segments {
		sum += s.size.Load()
	}
	return sum
}

// Segments returns the number of segments.
func (l *Log) Segments() int { return len(l.view.Load().segments) }

// SetSegmentBytes changes Options.SegmentBytes for future appends.
func (l *Log) SetSegmentBytes(bytes int64) {
	l.writer.lock()
	defer l.writer.unlock()
	l.opts.SegmentBytes = min(max(bytes, 1), math.MaxInt32)
}

// SetSegmentAge changes Options.SegmentAge for future appends.
func (l *Log) SetSegmentAge(age time.Duration) {
	l.writer.lock()
	defer l.writer.unlock()
	l.opts.SegmentAge = age
	setDefault(&l.opts.SegmentAge, defaultSegmentAge)
}

// LatestEpoch returns the highest leader epoch in the history, or false if the history is empty.
func (l *Log) LatestEpoch() (int32, bool) {
	last, ok := l.view.Load().epochs.latest()
	return last.epoch, ok
}

// EpochAt returns the leader epoch that contains offset, or NoEpoch if the history starts after it.
func (l *Log) EpochAt(offset int64) int32 {
	if last, ok := l.view.Load().epochs.truncateEnd(offset + 1).latest(); ok {
		return last.epoch
	}
	return NoEpoch
}

// EndOffsetForEpoch returns the log's highest leader epoch that is at most epoch, and its end offset. It returns
// NoEpoch and NoOffset if epoch is negative or higher than all epochs of the log.
func (l *Log) EndOffsetForEpoch(epoch int32) (int32, int64) {
	end := l.end.Load()
	return l.view.Load().epochs.endOffsetFor(epoch, end)
}

// AssignEpoch records that a leader epoch starts at startOffset, and drops conflicting entries. A replica calls it when
// it becomes leader. It does no I/O: batches carry their epoch, so recovery can rebuild the entry.
//
// It ends all verifications in progress, because another leader may have appended their markers.
func (l *Log) AssignEpoch(epoch int32, startOffset int64) error {
	if epoch < 0 || startOffset < 0 {
		return fmt.Errorf("%w: negative epoch %d or start offset %d", ErrLeaderEpoch, epoch, startOffset)
	}
	l.writer.lock()
	defer l.writer.unlock()
	if err := l.writable(); err != nil {
		return err
	}
	l.assignEpoch(epochEntry{epoch, startOffset})
	l.producers.verifying = nil
	return nil
}

// assignEpoch publishes a history that includes entry. l.writer must be held.
func (l *Log) assignEpoch(entry epochEntry) {
	v := l.view.Load()
	epochs, changed := v.epochs.assign(entry)
	if !changed {
		return
	}
	if entry.startOffset < l.next {
		l.untouched.Store(false)
	}
	l.view.Store(&view{segments: v.segments, start: v.start, epochs: epochs})
}

// KeepLatestEpoch makes Close save a leader epoch that has no records, even if nothing else has changed. Call it before
// a log leaves the broker, because an undelete continues after the highest epoch of the strays.
//
// A restart does not need that epoch: the metadata has it, and a crash loses it too. Every leader gets a new epoch at
// its start, so saving them all would make a clean stop write to every log.
func (l *Log) KeepLatestEpoch() {
	defer l.exclusive()()
	if !slices.Equal(l.view.Load().epochs, l.epochsSaved) {
		l.untouched.Store(false)
	}
}

// writable returns an error if the log is closed or has failed.
func (l *Log) writable() error {
	if l.closed.Load() {
		return ErrClosed
	}
	if failure := l.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// fail marks the log as failed and returns the error. It is used when the files may no longer match the state in
// memory.
func (l *Log) fail(action string, err error) error {
	failed := fmt.Errorf("%w: %s %s: %w", ErrStorage, action, l.dir, err)
	l.failure.CompareAndSwap(nil, &failed)
	return failed
}
