package partlog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

const (
	// JournalName is the name of the journal in a log directory.
	JournalName = "journal"
	// defaultEntryBytesMax is the default of JournalOptions.EntryBytesMax.
	defaultEntryBytesMax = 128 << 10
	// checkpointWorkers is how many logs a checkpoint or a replay syncs at the same time.
	checkpointWorkers = 8
)

// JournalOptions configures a Journal. Dir and LogDir are required.
type JournalOptions struct {
	// FS is the file system, and Files the limit of open files during the replay. The defaults are those of Options.
	FS    vfs.FS
	Files *vfs.FileBudget
	// Dir is the directory of the journal's file.
	Dir string
	// LogDir returns the directory of a log, whether it exists or not.
	LogDir func(topicID [16]byte, partition int32) string
	// EntryBytesMax is the most that one Commit copies from a log. Larger appends are written only once, to their segment.
	EntryBytesMax int64
}

// Journal makes small appends to many logs durable with one write and one fsync
// (docs/internals/design/partition-log.md#journal). It holds a second copy of those bytes until their segments are
// synced. Only OpenJournal reads it.
//
//	append   write the segment
//	Commit   copy the new bytes of many segments into one frame; write and sync the frame
//	...
//	Checkpoint   sync the segments; forget the frames
//
// The file has two halves. Commit fills one while Checkpoint frees the other.
//
// These rules keep every committed byte (I34):
//
//	J1  An entry begins where the durable part of its segment ends.
//	J2  Before bytes of a segment change or are deleted, the log durably removes its journal mark. That cancels its entries.
//	J3  The log is flushed before its journal mark is removed.
//	J4  The journal mark and the segment's name are durable before the first entry.
//	J5  A half is reused only after all its logs are flushed.
//	J6  A replay syncs the segments before it forgets the frames.
//
// A replay writes the same bytes to the same place, so repeating one does no harm.
//
// A Journal is safe for concurrent use. Like a Log, it has no goroutine of its own.
type Journal struct {
	opts JournalOptions
	// replayedID is the id of the file that OpenJournal has replayed without damage, or 0.
	replayedID uint64
	// missed has the names of the journal marks whose entries a replay had to drop; see journal_replay.go.
	missed map[string]bool
	// file is nil until the journal has a file.
	file atomic.Pointer[journalFile]
	// due receives a value when a half is full.
	due chan struct{}

	// checkpointing is held for a whole checkpoint, and is acquired before writing.
	checkpointing gate
	// writing is held for each write and its fsync, and guards the following. The kernel reports a failed write only
	// once, so two fsyncs must not overlap. A log's writer lock may be acquired while it is held.
	writing gate
	// active is the half that receives frames.
	active, other *journalHalf
	frame         frameBuilder
	// failure, once set, is returned by all calls. Nothing is retried, and the frames stay for the next start.
	failure error
}

// Refusal is the reason why Commit has left a log to its own fsync.
type Refusal int

// The reasons for a refusal.
const (
	// RefusedNoJournal: the journal has no file.
	RefusedNoJournal Refusal = iota
	// RefusedFirst: the log has not been flushed since it was opened, truncated, compacted or shortened by retention,
	// or it has a new segment.
	RefusedFirst
	// RefusedLarge: the log has more than JournalOptions.EntryBytesMax to sync.
	RefusedLarge
	// RefusedFull: both halves wait for a checkpoint.
	RefusedFull
	// Refusals is the number of reasons.
	Refusals
)

// String returns the reason as a label of a metric.
func (r Refusal) String() string {
	return [...]string{"no_journal", "first", "large", "journal_full"}[r]
}

// Ready reports whether the journal has a file.
func (j *Journal) Ready() bool { return j.file.Load() != nil }

// CheckpointDue returns a channel that receives a value when the caller should run Checkpoint.
func (j *Journal) CheckpointDue() <-chan struct{} { return j.due }

// Commit raises the DurableOffset of the logs to their end. It calls refused with the index of each log that it cannot
// take, if possible before it waits for the disk. The caller passes those logs to Flush.
//
// Commit can return nil and leave a log behind, for example on a copy-on-write file system without space. The next call
// takes or refuses that log. An error is ErrStorage, and is final.
func (j *Journal) Commit(logs []*Log, refused func(i int, why Refusal)) error {
	j.writing.lock()
	defer j.writing.unlock()
	if j.failure != nil {
		return j.failure
	}
	for i, l := range logs {
		why, ok := RefusedNoJournal, false
		if j.Ready() {
			var err error
			if why, ok, err = j.add(l); err != nil {
				return err
			}
		}
		if !ok {
			refused(i, why)
		}
	}
	return j.writeFrame()
}

// add copies the new bytes of a log into the frame, and reports whether it did. If they do not fit, it writes the frame
// first. j.writing must be held.
func (j *Journal) add(l *Log) (why Refusal, ok bool, err error) {
	t, ok := l.unjournaled()
	switch {
	case !ok:
		return RefusedFirst, false, nil
	case t.bytes() == 0:
		return 0, true, nil
	case t.bytes() > j.opts.EntryBytesMax:
		return RefusedLarge, false, nil
	}
	if !j.frame.fits(t.bytes(), j.active.room()) {
		if err := j.writeFrame(); err != nil {
			return 0, false, err
		}
		if !j.frame.fits(t.bytes(), j.active.room()) && (!j.maybeSwitch() || !j.frame.fits(t.bytes(), j.active.room())) {
			return RefusedFull, false, nil
		}
	}
	// If the read fails, the log was truncated or closed, or its disk has failed. Flush tells these apart.
	return RefusedFirst, j.frame.add(t) == nil, nil
}

// writeFrame writes and syncs the frame, and then raises the durable offsets of its logs. j.writing must be held.
func (j *Journal) writeFrame() error {
	if len(j.frame.tails) == 0 {
		return nil
	}
	defer j.frame.reset()
	f, h := j.file.Load(), j.active
	raw := j.frame.seal(h, j.other.framesEnd)
	if _, err := f.WriteAt(raw, h.next); errors.Is(noSpace(err), ErrNoSpace) {
		h.next = h.end
		return nil
	} else if err != nil {
		return j.fail(err)
	}
	if err := f.Sync(); err != nil {
		return j.fail(err)
	}
	h.next += int64(len(raw))
	h.framesEnd = h.next
	for _, t := range j.frame.tails {
		h.logs[t.log] = struct{}{}
		t.log.committed(t)
	}
	return nil
}

// maybeSwitch continues in the other half if that is empty, and reports whether it did. In both cases it asks for a
// checkpoint. j.writing must be held.
func (j *Journal) maybeSwitch() bool {
	select {
	case j.due <- struct{}{}:
	default:
	}
	if j.active.empty() || !j.other.empty() {
		return false
	}
	j.active, j.other = j.other, j.active
	return true
}

// Flush is like Log.Flush, and also prepares the log for later calls of Commit.
func (j *Journal) Flush(l *Log) error {
	if f := j.file.Load(); f != nil {
		if err := l.maybeJoinJournal(f.id); err != nil {
			return err
		}
	}
	return l.Flush()
}

// Checkpoint flushes the logs that have entries in the older half, and frees that half. Commit continues meanwhile. It
// reports whether there was anything to do. An error is ErrStorage, and is final.
//
// Call it when CheckpointDue says so. Also call it about once a minute, so that a replay has little to do.
func (j *Journal) Checkpoint() (done bool, err error) {
	j.checkpointing.lock()
	defer j.checkpointing.unlock()
	h, err := j.olderHalf()
	if h == nil {
		return false, err
	}
	logs := make([]*Log, 0, len(h.logs))
	for l := range h.logs {
		logs = append(logs, l)
	}
	err = inParallel(logs, (*Log).flushCommitted)
	if canRetry(err) {
		return false, nil // the half stays full until the next checkpoint
	}
	j.writing.lock()
	defer j.writing.unlock()
	if err == nil && j.failure == nil {
		err = unlessNoSpace(j.file.Load().free(h, j.active.generation+1))
	}
	if err != nil {
		return false, j.fail(err)
	}
	return true, j.failure
}

// olderHalf returns the half with the oldest frames, or nil if there are none. That half receives no more frames.
func (j *Journal) olderHalf() (*journalHalf, error) {
	j.writing.lock()
	defer j.writing.unlock()
	if j.failure != nil || !j.Ready() || j.active.empty() && j.other.empty() {
		return nil, j.failure
	}
	if j.other.empty() {
		j.active, j.other = j.other, j.active
	}
	return j.other, nil
}

// Close frees both halves, so that the next start has nothing to replay, and closes the file. Close the logs first.
func (j *Journal) Close() error {
	_, err := j.Checkpoint()
	if err == nil {
		_, err = j.Checkpoint()
	}
	return errors.Join(err, j.Abandon())
}

// Abandon closes the file without writing anything, as if the process had crashed. Later calls return ErrClosed.
func (j *Journal) Abandon() error {
	j.writing.lock()
	defer j.writing.unlock()
	if errors.Is(j.failure, ErrClosed) {
		return nil
	}
	j.failure = ErrClosed
	if f := j.file.Load(); f != nil {
		return f.Close()
	}
	return nil
}

// fail ends the journal, and returns its first failure. j.writing must be held.
func (j *Journal) fail(err error) error {
	if j.failure == nil {
		j.failure = fmt.Errorf("%w: journal in %s: %w", ErrStorage, j.opts.Dir, err)
	}
	return j.failure
}

// inParallel calls do for the items on checkpointWorkers goroutines. A goroutine stops at its first error.
func inParallel[T any](items []T, do func(T) error) error {
	var next atomic.Int64
	var workers sync.WaitGroup
	errs := make([]error, min(checkpointWorkers, len(items)))
	for w := range errs {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && errs[w] == nil; i = next.Add(1) - 1 {
				errs[w] = do(items[i])
			}
		})
	}
	workers.Wait()
	return errors.Join(errs...)
}
