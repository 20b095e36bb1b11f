package partlog

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

const (
	// rewriteBytes is the size of the write buffer for a compacted segment.
	rewriteBytes = 1 << 20
	// rewriteSyncBytes is the amount written between fsyncs. One large fsync at the end could stall the fsyncs of other
	// logs on the same disk.
	rewriteSyncBytes = 16 << 20
)

// segmentWriter is the state of compacting one or more segments into a new one.
type segmentWriter struct {
	*compaction
	file vfs.File
	// out is buffered output, which will be written at position.
	out      []byte
	position int64
	unsynced int64
	index    indexBuilder
	// placeholder covers the current run of removed batches. It is nil if the last batch was kept.
	placeholder *recordbatch.Header
	// aborts and oldestOpen are for the new segment's abortIndex.
	aborts     []abortEntry
	oldestOpen int64
	// removedMarker is the offset of the last marker that the new segment lacks, or NoOffset.
	removedMarker int64
}

// rewrite compacts as many of the given segments as fit into one, replaces them, and returns their number.
//
// After an error it deletes the new file, unless the log has failed. In that case the commit point may have passed (see
// cleanedMark). The next Open then deletes old segments, and the new file has the only copy of their records.
func (c *compaction) rewrite(segments []*segment) (n int, err error) {
	base, fsys := segments[0].base, c.l.opts.FS
	name := segmentFile(c.l.dir, base, cleanedSuffix)
	file, err := fsys.Open(name, true)
	if err != nil {
		return 0, fmt.Errorf("rewrite segment %d: %w", base, err)
	}
	r := &segmentWriter{compaction: c, file: file, index: newIndexBuilder(base, c.l.opts.IndexIntervalBytes), removedMarker: NoOffset}
	n, err = r.fill(segments)
	if err = errors.Join(err, file.Close()); err == nil {
		err = c.l.replace(c, segments[:n], r)
	}
	if err != nil && c.l.failure.Load() == nil {
		err = errors.Join(err, removeFile(fsys, name))
	}
	if err != nil {
		return 0, fmt.Errorf("rewrite segment %d: %w", base, err)
	}
	return n, nil
}

// fill writes and syncs the compacted content of segments until the next one might not fit. It counts the size after
// compaction. Kafka's Cleaner.groupSegmentsBySize counts the size before, which leaves many small segments.
func (r *segmentWriter) fill(segments []*segment) (n int, err error) {
	if err := r.file.Truncate(0); err != nil {
		return 0, err
	}
	r.l.writer.lock()
	most := r.l.opts.SegmentBytes
	r.l.writer.unlock()
	var written time.Time
	for ; n < len(segments); n++ {
		s := segments[n]
		full := r.position+int64(len(r.out))+s.size.Load() > most || r.endOf(s)-segments[0].base > math.MaxInt32
		if n > 0 && (full || s.base >= r.end || len(r.aborts) >= segmentAbortsMax) {
			break
		}
		aborts, err := r.loadAborted(s)
		if err != nil {
			return n, err
		}
		if aborts != noTransactions {
			r.oldestOpen = aborts.oldestOpen
		}
		at, err := s.modTime()
		if err != nil {
			return n, err
		}
		if at.After(written) {
			written = at
		}
		r.done.BytesBefore += s.size.Load()
		err = r.visit(s, s.base, func(h recordbatch.Header, batch []byte) (bool, error) { return true, r.compactBatch(h, batch) })
		if err != nil {
			return n, err
		}
	}
	if err := errors.Join(r.writePlaceholder(), r.write()); err != nil {
		return n, err
	}
	r.done.BytesAfter += r.position
	// Keep the modification time, because retention uses it for records without a timestamp.
	return n, errors.Join(r.file.Sync(), r.file.SetModTime(written))
}

// compactBatch compacts one batch. It writes the records that remain. If none remains, it keeps only the header if duplicate
// detection needs it, and otherwise adds the offsets to a placeholder.
//
// Removing a tombstone takes two compactions. With delete.retention.ms set to one day:
//
//	Monday 10:00    the key's older records are removed; the batch gets the horizon Tuesday 10:00
//	Monday 18:00    the tombstone stays, because the horizon has not passed
//	Tuesday 11:00   the tombstone is removed
//
// The delay protects a consumer that read the old value just before Monday 10:00. It has a day to reach the tombstone.
// If it takes longer, it never sees that the key was deleted.
func (r *segmentWriter) compactBatch(h recordbatch.Header, batch []byte) error {
	switch {
	case h.NextOffset() <= r.end && markerOf(h, batch) != nil:
		return r.compactMarker(h, batch)
	case h.NextOffset() > r.end || h.IsControl():
		return r.keepUnchanged(h, batch)
	}
	var kept []byte
	if _, aborted := r.abortOf(h); h.RecordCount > 0 && !aborted {
		var err error
		now := r.l.opts.Now()
		horizon := deleteHorizon(h)
		kept, err = r.p.Filter(batch, now.Add(r.p.TombstoneAge).UnixMilli(), func(offset int64, key []byte, tombstone bool) bool {
			expired := tombstone && !r.p.KeepTombstones && horizon != noTimestamp && horizon <= now.UnixMilli()
			return offset == h.LastOffset() && r.isLast(h) || !expired && !r.latest.superseded(offset, key)
		})
		if err != nil {
			return fmt.Errorf("%w: records from offset %d: %w", ErrCorruptBatch, h.BaseOffset, err)
		}
	}
	if r.noteRemains(h, kept != nil); kept != nil {
		return r.keep(kept)
	}
	if _, found := slices.BinarySearch(r.remembered, h.LastOffset()); found && h.IsIdempotent() {
		return r.keep(h.EmptyBatch())
	}
	return r.drop(h)
}

// isLast reports whether the log ends with the batch. Its last record stays, as in Kafka's active segment, also a
// tombstone, a marker or a record without a key. Programs read a table until they get the record before its end offset.
func (c *compaction) isLast(h recordbatch.Header) bool { return h.NextOffset() == c.l.EndOffset() }

// drop adds a removed batch to the current placeholder. Each leader epoch gets its own placeholder, so that the epoch
// history can still be rebuilt from the batches.
func (r *segmentWriter) drop(h recordbatch.Header) error {
	if r.placeholder != nil && r.placeholder.LeaderEpoch == h.LeaderEpoch {
		r.placeholder.LastOffsetDelta = int32(h.LastOffset() - r.placeholder.BaseOffset)
		return nil
	}
	if err := r.writePlaceholder(); err != nil {
		return err
	}
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	h.Attributes &^= recordbatch.AttrTransactional | recordbatch.AttrControl
	r.placeholder = &h
	return nil
}

// writePlaceholder writes the current placeholder, if any.
func (r *segmentWriter) writePlaceholder() error {
	if r.placeholder == nil {
		return nil
	}
	batch := r.placeholder.EmptyBatch()
	r.placeholder = nil
	return r.append(batch)
}

// keep writes a batch, after the placeholder for any removed batches before it.
func (r *segmentWriter) keep(batch []byte) error {
	if err := r.writePlaceholder(); err != nil {
		return err
	}
	return r.append(batch)
}

// append buffers a batch and indexes it. It verifies the batch first, because the original is about to be deleted.
func (r *segmentWriter) append(batch []byte) error {
	h, err := parseWhole(batch)
	if err != nil {
		return err
	}
	position := r.position + int64(len(r.out))
	if position+h.Size() > math.MaxInt32 {
		return fmt.Errorf("%w: the segment exceeds 2 GiB after recompression", ErrBatchTooLarge)
	}
	r.index.add(h, position)
	r.out = append(r.out, batch...)
	if len(r.out) < rewriteBytes {
		return nil
	}
	return r.write()
}

func (r *segmentWriter) write() error {
	if len(r.out) == 0 {
		return nil
	}
	if err := r.p.Pace(int64(len(r.out))); err != nil {
		return err
	}
	if _, err := r.file.WriteAt(r.out, r.position); err != nil {
		return err
	}
	r.position += int64(len(r.out))
	r.unsynced += int64(len(r.out))
	r.out = r.out[:0]
	if r.unsynced < rewriteSyncBytes {
		return nil
	}
	r.unsynced = 0
	return r.file.Sync()
}

// deleteHorizon returns the time after which a batch's tombstones may be removed, or noTimestamp before its first
// compaction. It is stored in the base timestamp field (KIP-534).
func deleteHorizon(h recordbatch.Header) int64 {
	if h.Attributes&recordbatch.AttrDeleteHorizon == 0 {
		return noTimestamp
	}
	return h.BaseTimestamp
}
