package partlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"sync"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

const (
	// seekWindowBytes is the buffer size for a lookup. It covers one index interval, so one read is usually enough.
	seekWindowBytes = 8 << 10
	// scanWindowBytes is the buffer size for scanning a whole segment.
	scanWindowBytes = 256 << 10
	// magicPosition is the place of the magic byte in a batch.
	magicPosition = 16
	// failedChecksumsMax ends lastIntact. Forged headers inside records could otherwise make it read the same bytes for
	// hours.
	failedChecksumsMax = 64
)

// walker iterates over the batches of a segment. It uses a buffer of fixed size, so a corrupt length cannot cause a
// large allocation. It skips batch bodies unless checkCRC is called.
//
// A segment has no framing of its own. The length in each batch header leads to the next batch (sizes in bytes):
//
//	base offset 8 | length 4 | leader epoch 4 | magic 1 | CRC 4 | rest of the header 40 | records
//	                                                            |<----- covered by the CRC ----->|
//
// A damaged header ends the walk; see also lastIntact. limit is fixed when the walker is created, so it never sees a
// concurrent append.
type walker struct {
	file io.ReaderAt
	// position is where the next batch begins, limit where the segment ends.
	position, limit int64
	// window[:held] is the file's content at position at.
	window []byte
	at     int64
	held   int
}

var (
	seekWindows = sync.Pool{New: func() any { b := make([]byte, seekWindowBytes); return &b }}
	scanWindows = sync.Pool{New: func() any { b := make([]byte, scanWindowBytes); return &b }}
)

// header returns the header of the next batch without advancing. It returns io.EOF at the end of the segment, and
// ErrCorruptBatch for an invalid or incomplete batch.
func (w *walker) header() (recordbatch.Header, error) {
	left := w.limit - w.position
	if left == 0 {
		return recordbatch.Header{}, io.EOF
	}
	if left < recordbatch.HeaderBytes {
		return recordbatch.Header{}, fmt.Errorf("%w: %d bytes are too short for a header", ErrCorruptBatch, left)
	}
	b, err := w.bytes(w.position, recordbatch.HeaderBytes)
	if err != nil {
		return recordbatch.Header{}, err
	}
	h, err := parseHeader(b)
	if err != nil {
		return recordbatch.Header{}, err
	}
	if h.Size() > left {
		return recordbatch.Header{}, fmt.Errorf("%w: batch has %d bytes, but only %d are left in the segment",
			ErrCorruptBatch, h.Size(), left)
	}
	return h, nil
}

// headerAt is like header, for a batch that must begin at offset.
func (w *walker) headerAt(offset int64) (recordbatch.Header, error) {
	h, err := w.header()
	if err == nil {
		err = checkBase(h, offset)
	}
	return h, err
}

// checkBase verifies the base offset, which the checksum does not cover.
func checkBase(h recordbatch.Header, offset int64) error {
	if h.BaseOffset != offset {
		return fmt.Errorf("%w: batch at offset %d, expected %d", ErrCorruptBatch, h.BaseOffset, offset)
	}
	return nil
}

// skip advances past the batch with header h.
func (w *walker) skip(h recordbatch.Header) { w.position += h.Size() }

// lastIntact walks through damaged data, and visits the intact batches. It returns their last offset that is not below
// offset, or NoOffset. It does not trust the length of an invalid batch, which could lead past intact ones.
func (w *walker) lastIntact(offset int64, visit func(batch *io.SectionReader) error) (int64, error) {
	last := NoOffset
	for failed := 0; failed < failedChecksumsMax; {
		h, err := w.header()
		if err == nil {
			if err = w.checkCRC(h); err != nil {
				failed++
			}
		}
		switch {
		case err == nil:
			err = visit(io.NewSectionReader(w.file, w.position, h.Size()))
			if w.skip(h); h.LastOffset() >= offset {
				last = max(last, h.LastOffset())
			}
		case errors.Is(err, io.EOF):
			return last, nil
		case errors.Is(err, ErrCorruptBatch):
			err = w.resync(offset)
		}
		if err != nil {
			return NoOffset, err
		}
	}
	return max(last, offset), nil // one torn write does not explain so many
}

// resync advances from an invalid batch to the next bytes that look like the header of a batch after offset, or to the
// end. Records can contain such bytes too, so the result may only be used for reports.
func (w *walker) resync(offset int64) error {
	for w.position++; w.position+recordbatch.HeaderBytes <= w.limit; w.position++ {
		b, err := w.bytes(w.position, recordbatch.HeaderBytes)
		if err != nil {
			return err
		}
		if base := int64(binary.BigEndian.Uint64(b)); base > offset && base-offset <= math.MaxInt32 && b[magicPosition] == 2 {
			return nil
		}
	}
	w.position = w.limit
	return nil
}

// checkCRC verifies the checksum of the next batch, which has header h.
func (w *walker) checkCRC(h recordbatch.Header) error {
	var sum uint32
	end := w.position + h.Size()
	for position := w.position + recordbatch.ChecksumStart; position < end; {
		n := int(min(end-position, int64(len(w.window))))
		if held := w.at + int64(w.held) - position; position >= w.at && held > 0 {
			n = min(n, int(held)) // a refill would read these bytes again
		}
		b, err := w.bytes(position, n)
		if err != nil {
			return err
		}
		sum = crc32.Update(sum, castagnoli, b)
		position += int64(n)
	}
	return compareCRC(h, sum)
}

// marker returns the marker in the next batch, which has header h, or nil. It verifies the checksum of a marker,
// because one bit distinguishes a commit from an abort.
func (w *walker) marker(h recordbatch.Header) (*recordbatch.Marker, error) {
	if !mayBeMarker(h) {
		return nil, nil
	}
	if h.Size() > int64(len(w.window)) {
		return nil, fmt.Errorf("%w: a marker of %d bytes", ErrCorruptBatch, h.Size())
	}
	batch, err := w.bytes(w.position, int(h.Size()))
	if err != nil {
		return nil, err
	}
	return markerOf(h, batch), checkCRC(h, batch)
}

// bytes returns n bytes at position. n must not exceed the window size.
func (w *walker) bytes(position int64, n int) ([]byte, error) {
	if position < w.at || position+int64(n) > w.at+int64(w.held) {
		w.at, w.held = position, 0
		want := int(min(int64(len(w.window)), w.limit-position))
		if err := readFull(w.file, w.window[:want], position); err != nil {
			return nil, err
		}
		w.held = want
	}
	from := int(position - w.at)
	return w.window[from : from+n], nil
}

// readFull fills b, or returns an error. That is ErrCorruptBatch if the file is too short.
func readFull(file io.ReaderAt, b []byte, position int64) error {
	n, err := file.ReadAt(b, position)
	if n == len(b) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", ErrCorruptBatch, io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("read %d bytes at %d: %w", len(b), position, err)
}
