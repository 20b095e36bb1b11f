package recordbatch

import (
	"bytes"
	"fmt"
	"math"
)

// Keys returns a function for partlog.CleanPolicy.Keys that decompresses at most maxBytes.
func Keys(maxBytes int) func(batch []byte, visit func(offset int64, key []byte, tombstone bool)) error {
	return func(batch []byte, visit func(offset int64, key []byte, tombstone bool)) error {
		return Iterate(batch, maxBytes, func(r Record) bool {
			visit(r.Offset, r.Key, r.Value == nil)
			return true
		})
	}
}

// Filters returns a function for partlog.CleanPolicy.Filter that decompresses at most maxBytes.
func Filters(maxBytes int) func(batch []byte, horizonMs int64, keep func(offset int64, key []byte, tombstone bool) bool) ([]byte, error) {
	return func(batch []byte, horizonMs int64, keep func(offset int64, key []byte, tombstone bool) bool) ([]byte, error) {
		return Filter(batch, maxBytes, horizonMs, func(r Record) bool { return keep(r.Offset, r.Key, r.Value == nil) })
	}
}

// Filter returns a batch with only the records for which keep returns true, like Kafka's MemoryRecords.filterTo. It
// keeps offsets, producer fields and codec, and updates the max timestamp. It returns nil if no record is left, and b
// itself if nothing changes. It decompresses at most maxBytes. keep must not block.
//
// If a tombstone or a marker is left and the batch has no delete horizon yet, Filter sets it to horizonMs. After that
// time, compaction may remove the tombstone or the marker (KIP-534).
func Filter(b []byte, maxBytes int, horizonMs int64, keep func(Record) bool) ([]byte, error) {
	h, err := Parse(b)
	if err != nil {
		return nil, err
	}
	if h.Size() != int64(len(b)) {
		return nil, fmt.Errorf("%w: length says %d bytes, got %d", ErrCorrupt, h.Size(), len(b))
	}
	var filtered []byte
	err = withPlain(h.Codec(), b[HeaderBytes:], maxBytes, func(w *workspace, plain []byte) (err error) {
		filtered, err = w.filter(b, plain, horizonMs, keep)
		return err
	})
	return filtered, err
}

// filter is Filter for a batch and its uncompressed records.
func (w *workspace) filter(b, plain []byte, horizonMs int64, keep func(Record) bool) ([]byte, error) {
	h := decode(b)
	stays := make([]bool, 0, min(int(h.RecordCount), len(plain)))
	count, newest, tombstones := int32(0), int64(-1), false
	err := iteratePlain(h, plain, func(r Record) bool {
		stay := keep(r)
		stays = append(stays, stay)
		if stay {
			count++
			newest, tombstones = max(newest, r.TimestampMs), tombstones || r.Value == nil
		}
		return true
	})
	marks := (tombstones || h.IsControl()) && h.Attributes&AttrDeleteHorizon == 0
	switch {
	case err != nil:
		return nil, err
	case count == 0:
		return nil, nil
	case count == h.RecordCount && !marks:
		return b, nil
	}
	was := h
	if marks {
		h.Attributes, h.BaseTimestamp = h.Attributes|AttrDeleteHorizon, horizonMs
	}
	if h.Attributes&AttrLogAppendTime == 0 {
		h.MaxTimestamp = newest
	}
	h.RecordCount = count
	return w.wrap(h, refill(was, h, plain, stays),
		Compression{Codec: h.Codec(), Xerial: bytes.HasPrefix(b[HeaderBytes:], xerialMagic)})
}

// refill encodes the kept records with timestamps relative to the new header.
func refill(was, now Header, plain []byte, stays []bool) []byte {
	s := scanner{rest: plain}
	out := make([]byte, 0, len(plain))
	var headers []RecordHeader
	for _, stay := range stays {
		raw := s.record(headers[:0])
		headers = raw.headers
		if stay {
			raw.timestampDelta += was.BaseTimestamp - now.BaseTimestamp
			out = appendRecord(out, raw)
		}
	}
	return out
}

// wrap compresses the records and returns a complete batch with the header h.
func (w *workspace) wrap(h Header, plain []byte, c Compression) ([]byte, error) {
	h.Attributes = h.Attributes&^AttrCodecMask | int16(c.Codec)
	body, err := w.compress(c, plain)
	if err != nil {
		return nil, fmt.Errorf("compress %s: %w", h.Codec(), err)
	}
	if len(body) > math.MaxInt32-HeaderBytes {
		return nil, fmt.Errorf("%w: the records need %d bytes, which overflows the batch length field",
			ErrTooLarge, len(body))
	}
	h.Length = int32(HeaderBytes - prefixBytes + len(body))
	batch := append(h.append(make([]byte, 0, HeaderBytes+len(body))), body...)
	Seal(batch)
	return batch, nil
}
