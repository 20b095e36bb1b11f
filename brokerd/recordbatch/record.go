package recordbatch

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
)

// RecordHeader is one header of a record. A nil Value is Kafka's null.
type RecordHeader struct {
	Key   []byte
	Value []byte
}

// Record is one record of a batch. A nil Key or Value is Kafka's null.
type Record struct {
	Offset, TimestampMs int64
	Key, Value          []byte
	Headers             []RecordHeader
}

// rawRecord is a record with offset and timestamp relative to its batch.
type rawRecord struct {
	timestampDelta int64
	offsetDelta    int32
	key, value     []byte
	headers        []RecordHeader
}

// minHeaderBytes is the smallest encoding of a record header: two lengths.
const minHeaderBytes = 2

// headersMax limits the headers of one record, because a header of 2 bytes decodes to 48.
const headersMax = 1 << 16

// scanner decodes records. After the first error, err is set and all methods return zero values.
type scanner struct {
	rest []byte
	err  error
}

func (s *scanner) fail(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("%w: "+format, append([]any{ErrInvalidRecord}, args...)...)
	}
	s.rest = nil
}

func (s *scanner) byte() byte {
	if len(s.rest) == 0 {
		s.fail("record ends early")
		return 0
	}
	b := s.rest[0]
	s.rest = s.rest[1:]
	return b
}

// varlong reads a zigzag varint of up to 64 bits.
func (s *scanner) varlong() int64 {
	v, n := binary.Varint(s.rest)
	if n <= 0 {
		s.fail("bad varint")
		return 0
	}
	s.rest = s.rest[n:]
	return v
}

// varint reads a zigzag varint of up to 32 bits.
func (s *scanner) varint() int32 {
	if len(s.rest) > 0 && s.rest[0] < 0x80 {
		b := int32(s.rest[0])
		s.rest = s.rest[1:]
		return b>>1 ^ -(b & 1)
	}
	before := len(s.rest)
	v := s.varlong()
	if v < math.MinInt32 || v > math.MaxInt32 || before-len(s.rest) > binary.MaxVarintLen32 {
		s.fail("varint %d has more than 32 bits or 5 bytes", v)
		return 0
	}
	return int32(v)
}

// bytes reads a length-prefixed byte string. If nullable is true, the length -1 means nil.
func (s *scanner) bytes(nullable bool) []byte {
	n := s.varint()
	switch {
	case n == -1 && nullable, s.err != nil:
		return nil
	case n < 0 || int64(n) > int64(len(s.rest)):
		s.fail("length %d is invalid for the remaining %d bytes", n, len(s.rest))
		return nil
	}
	b := s.rest[:n:n]
	s.rest = s.rest[n:]
	return b
}

// record reads one record. Its slices point into the input, and its headers are appended to the given slice.
func (s *scanner) record(headers []RecordHeader) rawRecord {
	body := scanner{rest: s.bytes(false), err: s.err}
	body.byte() // attributes: none are defined
	r := rawRecord{timestampDelta: body.varlong(), offsetDelta: body.varint(), key: body.bytes(true), value: body.bytes(true)}
	n := body.varint()
	if n < 0 || n > headersMax || int64(n)*minHeaderBytes > int64(len(body.rest)) {
		body.fail("header count %d is above %d, or invalid for the remaining %d bytes", n, headersMax, len(body.rest))
		n = 0
	}
	for range n {
		headers = append(headers, RecordHeader{Key: body.bytes(false), Value: body.bytes(true)})
	}
	if len(body.rest) > 0 {
		body.fail("%d trailing bytes in a record", len(body.rest))
	}
	r.headers = headers
	s.err = body.err
	return r
}

func appendRecord(out []byte, r rawRecord) []byte {
	body := []byte{0}
	body = binary.AppendVarint(body, r.timestampDelta)
	body = binary.AppendVarint(body, int64(r.offsetDelta))
	body = appendBytes(body, r.key)
	body = appendBytes(body, r.value)
	body = binary.AppendVarint(body, int64(len(r.headers)))
	for _, h := range r.headers {
		body = binary.AppendVarint(body, int64(len(h.Key)))
		body = append(body, h.Key...)
		body = appendBytes(body, h.Value)
	}
	out = binary.AppendVarint(out, int64(len(body)))
	return append(out, body...)
}

func appendBytes(out, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(out, -1)
	}
	out = binary.AppendVarint(out, int64(len(b)))
	return append(out, b...)
}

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
