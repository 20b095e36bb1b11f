package partlog

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/invariants"
)

// readRetries is the number of lock-free attempts of a read. After that it takes l.writer, so it cannot starve.
const readRetries = 4

// Read returns complete batches, starting with the one that contains offset. It stops at maxBytes, at upTo or at the
// end of a segment, so a short result does not mean that the log has ended.
//
// If minOneBatch is true, the first batch is returned even if it exceeds maxBytes. A consumer would otherwise be stuck
// at a large batch (KIP-74).
//
// At the end offset Read returns no records. Outside the log it returns ErrOffsetOutOfRange.
func (l *Log) Read(offset int64, maxBytes int, upTo int64, minOneBatch bool) (ReadInfo, error) {
	return l.ReadWith(ReadRequest{Offset: offset, MaxBytes: maxBytes, UpTo: upTo, MinOneBatch: minOneBatch})
}

// ReadRequest describes a read. See Read for the first four fields.
type ReadRequest struct {
	Offset      int64
	MaxBytes    int
	UpTo        int64
	MinOneBatch bool
	// SkipEmpty is for consumers. It omits the empty batches that compaction leaves, because some clients (kafka-go)
	// fail on two in a row.
	// If only empty batches are left before UpTo, the read returns one of them so that the consumer can advance.
	SkipEmpty bool
	// ListAborted is for read_committed, with the last stable offset as UpTo. It fills ReadInfo.Aborted.
	ListAborted bool
	// AllowRegion lets a large read return ReadInfo.Region instead of copying the batches. UpTo should be at most the high
	// watermark, because truncating a region is slow. Only the headers of a region are checked, and SkipEmpty
	// does not apply to empty batches that the log has copied from a leader.
	AllowRegion bool
	// SkipChecksums is for a reader that verifies them itself, and reads again without it if one is wrong.
	SkipChecksums bool
	// Buffer returns the memory to read into, with a length between least and most. It must not block. If it returns nil,
	// the read returns no records. If Buffer is nil, the read allocates.
	Buffer func(least, most int) []byte
}

// ReadWith is the general form of Read. It lets the caller supply the memory.
//
// With SkipEmpty, a read can consist only of empty batches. It then reads on instead of returning them, because
// librdkafka treats repeated responses without records as a record that is too large.
func (l *Log) ReadWith(request ReadRequest) (ReadInfo, error) {
	r := logRead{ReadRequest: request}
	var skipped ReadInfo
	for {
		var info ReadInfo
		err := l.readConsistent(func(v *view, end int64) (err error) {
			// One attempt reads both. Otherwise compaction could remove a marker and its entry in between.
			if info, err = l.readFrom(v, end, &r); err == nil && r.ListAborted {
				info.Aborted, err = l.listAborted(v, info, r.span)
			}
			return err
		})
		if err == nil && r.span.segment != nil {
			if info.Region = l.openRegion(r.span); info.Region != nil {
				return info, nil
			}
			r.AllowRegion = false
			continue
		}
		if invariants.Enabled && err == nil && r.ListAborted {
			l.assertAbortsListed(info)
		}
		if err == nil && r.refused && len(skipped.Records) > 0 {
			return skipped, nil // lets the client advance past the empty batches
		}
		if err != nil || len(info.Records) == 0 || !r.SkipEmpty {
			return info, err
		}
		found, err := info.dropEmpty()
		if err != nil || found || info.NextOffset >= min(r.UpTo, l.EndOffset()) {
			return info, err
		}
		r.Offset, skipped = info.NextOffset, info
		skipped.Records = slices.Clone(info.Records) // the next attempt reuses the buffer
	}
}

// dropEmpty removes the batches without records and reports whether any other is left. If not, it keeps the last empty
// batch.
func (i *ReadInfo) dropEmpty() (found bool, err error) {
	var kept, last int // bytes kept so far; position of the last batch
	for at := 0; at < len(i.Records); {
		h, err := parseHeader(i.Records[at:])
		if err != nil {
			return false, err
		}
		last, at = at, at+int(h.Size())
		if h.RecordCount == 0 {
			continue
		}
		if !found {
			i.FirstOffset, found = h.BaseOffset, true
		}
		if kept < last {
			copy(i.Records[kept:], i.Records[last:at])
		}
		kept += at - last
	}
	if found {
		i.Records = i.Records[:kept:kept]
		return true, nil
	}
	i.Records = i.Records[last:]
	h, err := parseHeader(i.Records)
	i.FirstOffset = h.BaseOffset
	return false, err
}

// logRead is the state of one call of ReadWith, which may need several attempts.
type logRead struct {
	ReadRequest
	buf []byte
	// refused is true if Buffer returned nil.
	refused bool
	// span is zero unless the last attempt has found a region.
	span span
}

// buffer returns between least and most bytes, or nil. It reuses the memory of the previous attempt if it can.
func (r *logRead) buffer(least, most int) []byte {
	switch {
	case r.Buffer == nil:
		r.buf = make([]byte, most)
	case len(r.buf) < least:
		r.buf = r.Buffer(least, most)
		r.refused = r.buf == nil
	}
	return r.buf[:min(len(r.buf), most)]
}

// readConsistent calls read without a lock, and retries if a truncation, compaction or deletion overlapped with it.
// Those are rare, so this is cheaper than a read lock, which would also make them wait for slow reads.
//
// It loads the end offset before the view, so the view contains all offsets below end.
//
// The two kinds of change need different checks:
//
//   - Truncation and compaction put different bytes at the same file position. A read can then succeed and return the
//     wrong batches. They change the generation, and any result is discarded.
//   - Retention only deletes whole files. A read that succeeded is still correct. A read that failed is retried if the
//     view has changed, and then returns ErrOffsetOutOfRange instead of an I/O error.
//
// read may run several times, so it must overwrite the results of earlier attempts.
func (l *Log) readConsistent(read func(v *view, end int64) error) error {
	for range readRetries {
		before, end := l.generation.Load(), l.end.Load()
		v := l.view.Load()
		if before%2 == 0 {
			err := read(v, end)
			if l.generation.Load() == before && (err == nil || l.view.Load() == v || errors.Is(err, ErrOffsetOutOfRange)) {
				return l.readError(err)
			}
		}
		// A truncation holds l.writer. Wait until it has finished.
		l.writer.lock()
		l.writer.unlock()
	}
	l.writer.lock()
	defer l.writer.unlock()
	return l.readError(read(l.view.Load(), l.end.Load()))
}

// readError replaces err with ErrClosed if the log was closed during the read.
func (l *Log) readError(err error) error {
	if err != nil && l.closed.Load() {
		return ErrClosed
	}
	return err
}

// readFrom is one attempt of a read. The first batch may start before the requested offset, because splitting it would
// require decompression. Consumers skip the extra records.
//
// Placeholders are the exception. Suppose that a follower stopped at offset 150, and the leader has since compacted 100
// to 199 into one placeholder. The follower accepts only a batch that starts at 150, so it gets a placeholder for 150
// to 199.
func (l *Log) readFrom(v *view, end int64, r *logRead) (ReadInfo, error) {
	info := ReadInfo{FirstOffset: r.Offset, NextOffset: r.Offset}
	r.span = span{}
	if l.closed.Load() {
		return info, ErrClosed
	}
	if r.Offset < v.start || r.Offset > end {
		return info, fmt.Errorf("%w: requested offset %d, valid range is %d to %d",
			ErrOffsetOutOfRange, r.Offset, v.start, end)
	}
	upTo := min(r.UpTo, end)
	if r.Offset >= upTo {
		return info, nil
	}
	s := v.containing(r.Offset)
	window := seekWindows.Get().(*[]byte)
	defer seekWindows.Put(window)
	err := s.withFile(func(file vfs.File) error {
		first, w, err := s.walkTo(file, *window, r.Offset)
		if err == nil && first.LastOffset() >= upTo {
			err = w.checkCRC(first) // a damaged last offset would hide the batch without an error
		}
		if err != nil || first.LastOffset() >= upTo || first.Size() > int64(r.MaxBytes) && !r.MinOneBatch {
			return err
		}
		most := min(max(int64(r.MaxBytes), first.Size()), w.limit-w.position, math.MaxInt32)
		if r.AllowRegion && most >= RegionBytesMin && l.allowsRegion(file, first) {
			if next, ok := l.maybeSpan(v, r, w, first.BaseOffset, most, upTo); ok {
				info.FirstOffset, info.NextOffset = first.BaseOffset, next
				return nil
			}
		}
		buf := r.buffer(int(first.Size()), int(most))
		if buf == nil {
			return nil
		}
		info.FirstOffset = first.BaseOffset
		err = info.readBatches(&w, buf, upTo, func(h recordbatch.Header, batch []byte, offset int64) error {
			if err := v.checkPosition(h, offset); err != nil || r.SkipChecksums {
				return err
			}
			return checkCRC(h, batch)
		})
		if int64(len(info.Records)) >= first.Size() && isPlaceholder(first) && first.BaseOffset < r.Offset {
			// A follower's log may end inside the range of this placeholder. Shorten the placeholder so that it starts
			// at the follower's end offset.
			info.FirstOffset = r.Offset
			first.BaseOffset, first.LastOffsetDelta = r.Offset, int32(first.LastOffset()-r.Offset)
			copy(info.Records, first.EmptyBatch())
		}
		return err
	})
	return info, err
}

// containing returns the segment that contains offset.
func (v *view) containing(offset int64) *segment { return v.segments[v.indexOf(offset)] }

// indexOf returns the number of the segment that contains offset, or 0 if offset is below the first one.
func (v *view) indexOf(offset int64) int {
	low, high := 0, len(v.segments)
	for high-low > 1 {
		if middle := (low + high) / 2; v.segments[middle].base <= offset {
			low = middle
		} else {
			high = middle
		}
	}
	return low
}

// find returns the header and position of the batch that contains offset.
func (s *segment) find(file vfs.File, offset int64) (recordbatch.Header, int64, error) {
	window := seekWindows.Get().(*[]byte)
	defer seekWindows.Put(window)
	h, w, err := s.walkTo(file, *window, offset)
	return h, w.position, err
}

// walkTo is like find, but returns a walker that is positioned at the batch.
func (s *segment) walkTo(file vfs.File, window []byte, offset int64) (recordbatch.Header, walker, error) {
	at, err := s.seekEntry(offset)
	if err != nil {
		return recordbatch.Header{}, walker{}, err
	}
	w := s.walker(file, window, int64(at.position))
	for next := s.base + int64(at.relative); ; {
		h, err := w.headerAt(next)
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w: offset %d not found in segment %d", ErrCorruptBatch, offset, s.base)
		}
		if err != nil || h.LastOffset() >= offset {
			return h, w, err
		}
		w.skip(h)
		next = h.NextOffset()
	}
}

// readBatches fills buf from the walker's position and keeps the whole batches that end below upTo. A small read at the
// end of the log needs no system call, because the walker's window already holds its bytes.
//
// An invalid batch ends the read, and is an error only if it is the first. So all records before it stay readable.
func (i *ReadInfo) readBatches(w *walker, buf []byte, upTo int64, check func(h recordbatch.Header, batch []byte, offset int64) error) error {
	if held := copy(buf, w.window[w.position-w.at:w.held]); held < len(buf) {
		if err := readFull(w.file, buf[held:], w.position+int64(held)); err != nil {
			return err
		}
	}
	var whole int64
	for n, next := int64(len(buf)), i.FirstOffset; whole+recordbatch.HeaderBytes <= n; next = i.NextOffset {
		h, err := parseHeader(buf[whole:])
		if err == nil && (whole+h.Size() > n || h.LastOffset() >= upTo) {
			break
		}
		if err == nil {
			err = check(h, buf[whole:], next)
		}
		if err != nil && whole == 0 {
			return err
		} else if err != nil {
			break
		}
		whole += h.Size()
		i.NextOffset = h.NextOffset()
	}
	i.Records = buf[:whole:whole]
	return nil
}
