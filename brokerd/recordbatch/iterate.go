package recordbatch

import (
	"fmt"
	"iter"
)

// Iterate calls visit for each record of the first batch in b, until visit returns false. It returns ErrExpansion if
// the batch decompresses to more than maxBytes. A record's slices are valid only during the call of visit.
// visit must not block or call Iterate.
func Iterate(b []byte, maxBytes int, visit func(Record) bool) error {
	h, err := Parse(b)
	if err != nil {
		return err
	}
	if h.Size() > int64(len(b)) {
		return fmt.Errorf("%w: only %d of %d bytes are present", ErrCorrupt, len(b), h.Size())
	}
	body := b[HeaderBytes:h.Size()]
	if h.Codec() == CodecNone && len(body) <= maxBytes {
		return iteratePlain(h, body, visit)
	}
	return withPlain(h.Codec(), body, maxBytes, func(_ *workspace, plain []byte) error { return iteratePlain(h, plain, visit) })
}

func iteratePlain(h Header, plain []byte, visit func(Record) bool) error {
	s := scanner{rest: plain}
	var headers []RecordHeader
	before := int32(-1)
	for i := range h.RecordCount {
		raw := s.record(headers[:0])
		if s.err != nil {
			return fmt.Errorf("record %d of %d: %w", i, h.RecordCount, s.err)
		}
		if raw.offsetDelta <= before || raw.offsetDelta > h.LastOffsetDelta {
			return fmt.Errorf("%w: record %d has offset delta %d, want more than %d and at most %d",
				ErrInvalidRecord, i, raw.offsetDelta, before, h.LastOffsetDelta)
		}
		before, headers = raw.offsetDelta, raw.headers
		if !visit(h.resolve(raw)) {
			return nil
		}
	}
	if len(s.rest) > 0 {
		return fmt.Errorf("%w: %d bytes after the last record", ErrInvalidRecord, len(s.rest))
	}
	return nil
}

// resolve converts a record's deltas to an absolute offset and timestamp. With LogAppendTime, all records have the
// batch's timestamp.
func (h Header) resolve(raw rawRecord) Record {
	timestamp := h.BaseTimestamp + raw.timestampDelta
	if h.Attributes&AttrLogAppendTime != 0 {
		timestamp = h.MaxTimestamp
	}
	return Record{
		Offset:      h.BaseOffset + int64(raw.offsetDelta),
		TimestampMs: timestamp,
		Key:         raw.key,
		Value:       raw.value,
		Headers:     raw.headers,
	}
}

// Timestamps returns a function for partlog.Options.Timestamps that decompresses at most maxBytes.
func Timestamps(maxBytes int) func(batch []byte, visit func(offset, timestampMs int64) bool) error {
	return func(batch []byte, visit func(offset, timestampMs int64) bool) error {
		return Iterate(batch, maxBytes, func(r Record) bool { return visit(r.Offset, r.TimestampMs) })
	}
}

// Split yields the complete batches in b. It ignores an incomplete last batch, which is normal in a fetch response.
// After an invalid header it yields the error and stops.
func Split(b []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for len(b) >= HeaderBytes {
			h, err := Parse(b)
			if err != nil {
				yield(nil, err)
				return
			}
			if h.Size() > int64(len(b)) || !yield(b[:h.Size():h.Size()], nil) {
				return
			}
			b = b[h.Size():]
		}
	}
}
