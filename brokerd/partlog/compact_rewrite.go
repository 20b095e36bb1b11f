package partlog

import (
	"cmp"
	"crypto/sha256"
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

// compactBatch compacts one batch. It writes the records that remain. If none remains, it keeps only the header if
// duplicate detection needs it, and otherwise adds the offsets to a placeholder.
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
	case h.NextOffset() <= r.end && (markerOf(h, batch) != nil || h.IsMarker() && h.ProducerID < 0): // or a mirror's
		return r.compactMarker(h, batch)
	case h.NextOffset() > r.end || h.IsControl():
		return r.keepUnchanged(h, batch)
	}
	var kept []byte
	if _, aborted := r.abortOf(h); h.RecordCount > 0 && !aborted {
		var err error
		now := r.l.opts.Now()
		horizon := deleteHorizon(h)
		kept, err = r.p.Filter(batch,
			now.Add(r.p.TombstoneAge).UnixMilli(), func(offset int64, key []byte, tombstone bool) bool {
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

// keyHash replaces a record key, so that every key needs the same memory, as in Kafka's SkimpyOffsetMap. A collision
// would let one key delete another, so it is a truncated SHA-256 and not a fast hash.
type keyHash [16]byte

// latestOffsets maps each key to its highest offset in the dirty part of a log.
type latestOffsets map[keyHash]int64

// LatestOffsetBytes is the approximate memory per key during a compaction.
const LatestOffsetBytes = 64

func hashOf(key []byte) keyHash {
	sum := sha256.Sum256(key)
	return keyHash(sum[:])
}

// add records the offset of a key. It must be called in log order.
func (m latestOffsets) add(offset int64, key []byte, _ bool) {
	if key != nil {
		m[hashOf(key)] = offset
	}
}

// superseded reports whether compaction may remove a record: it has no key, or a later record has the same key. See
// Kafka's Cleaner.shouldRetainRecord.
func (m latestOffsets) superseded(offset int64, key []byte) bool {
	return key == nil || m[hashOf(key)] > offset
}

// txnRemains says what a compaction has found of the transaction that a producer's next marker ends.
type txnRemains uint8

const (
	noRecords      txnRemains = iota // an earlier compaction removed all records, or the transaction had none
	recordsRemoved                   // this compaction removes the last records
	recordsKept
)

// loadAborted sets c.aborted to the aborted transactions that overlap a sealed segment. Their markers can be in any
// later segment, even in the active one.
func (c *compaction) loadAborted(s *segment) (*abortIndex, error) {
	c.aborted = nil
	x, err := c.l.abortsOf(c.v, c.v.indexOf(s.base))
	if err != nil || x == noTransactions {
		return x, err
	}
	c.aborted, err = c.l.abortedBetween(c.v, s.base, c.endOf(s))
	slices.SortFunc(c.aborted, func(a, b abortEntry) int { return a.compare(b.ProducerID, b.markerOffset) })
	return x, err
}

// compare orders entries by producer id, and then by marker offset.
func (e abortEntry) compare(producerID, offset int64) int {
	return cmp.Or(cmp.Compare(e.ProducerID, producerID), cmp.Compare(e.markerOffset, offset))
}

// abortOf returns the aborted transaction that a batch or a marker of the current segment belongs to.
func (c *compaction) abortOf(h recordbatch.Header) (entry abortEntry, aborted bool) {
	i, _ := slices.BinarySearchFunc(c.aborted, h, func(e abortEntry, h recordbatch.Header) int { return e.compare(h.ProducerID, h.BaseOffset) })
	if !inTransaction(h) || i == len(c.aborted) {
		return abortEntry{}, false
	}
	entry = c.aborted[i]
	return entry, entry.ProducerID == h.ProducerID && entry.FirstOffset <= h.BaseOffset
}

// noteRemains records whether a batch keeps any record.
func (c *compaction) noteRemains(h recordbatch.Header, kept bool) {
	switch {
	case !inTransaction(h):
	case kept:
		c.remains[h.ProducerID] = recordsKept
	default:
		c.remains[h.ProducerID] = max(c.remains[h.ProducerID], recordsRemoved)
	}
}

// compactMarker keeps a marker or removes it. As with a tombstone, that takes two compactions. The one that finds no
// record of the transaction left sets the marker's delete horizon, and a later one removes the marker (KIP-534).
//
// A replica that copies this log can get a marker with a horizon after records that the leader has since removed. So
// the horizon alone proves nothing, and each compaction counts the records again from the log start (KAFKA-8351).
//
// A producer's newest marker stays until the producer expires, because a replay takes the producer epoch and the
// coordinator epoch from it.
func (r *segmentWriter) compactMarker(h recordbatch.Header, batch []byte) error {
	remains, horizon, now := r.remains[h.ProducerID], deleteHorizon(h), r.l.opts.Now()
	delete(r.remains, h.ProducerID)
	_, newest := slices.BinarySearch(r.remembered, h.LastOffset())
	newest = newest || r.isLast(h)
	switch {
	case remains == recordsKept:
	case horizon == noTimestamp:
		marked, err := r.p.Filter(batch, now.Add(r.p.TombstoneAge).UnixMilli(),
			func(int64, []byte, bool) bool { return true })
		if err != nil {
			return fmt.Errorf("%w: marker at offset %d: %w", ErrCorruptBatch, h.BaseOffset, err)
		}
		batch = marked
	case remains == noRecords && horizon <= now.UnixMilli() && !newest && !r.keepMarkers:
		r.removedMarker = h.BaseOffset
		return r.drop(h)
	}
	return r.keepUnchanged(h, batch)
}

// keepUnchanged keeps a batch with all its records. An abort marker keeps its entry in the index, and only then:
// without the entry clients would show aborted records, and without the marker they would skip the producer's later
// commits.
func (r *segmentWriter) keepUnchanged(h recordbatch.Header, batch []byte) error {
	if entry, aborted := r.abortOf(h); aborted && entry.markerOffset == h.BaseOffset {
		r.aborts = append(r.aborts, entry)
	}
	return r.keep(batch)
}

// abortIndex returns the index of the new segment.
func (r *segmentWriter) abortIndex() *abortIndex {
	if !r.index.transactional {
		return noTransactions
	}
	return newAbortIndex(r.aborts, r.oldestOpen)
}
