package recordbatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// Limits configures Validate.
type Limits struct {
	// MaxBytes bounds the batch (max.message.bytes); 0 is no limit.
	MaxBytes int
	// FromCoordinator allows a transactional batch with NoSequence, in which the group coordinator writes a producer's
	// offsets.
	FromCoordinator bool
}

// Validate checks the header and checksum of a produced batch. b must contain exactly one batch. Use CheckRecords for
// the records.
func Validate(b []byte, limits Limits) (Header, error) {
	h, err := Parse(b)
	if err != nil {
		return h, err
	}
	if h.Size() != int64(len(b)) {
		return h, fmt.Errorf("%w: length says %d bytes, got %d", ErrCorrupt, h.Size(), len(b))
	}
	if limits.MaxBytes > 0 && len(b) > limits.MaxBytes {
		return h, fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(b), limits.MaxBytes)
	}
	if got := crc32.Checksum(b[ChecksumStart:], castagnoli); got != h.CRC {
		return h, fmt.Errorf("%w: checksum %08x, header says %08x", ErrCorrupt, got, h.CRC)
	}
	return h, h.checkFields(limits.FromCoordinator && h.IsTransactional() && h.BaseSequence == NoSequence)
}

// controlBytesMax bounds a control batch. A log takes a much larger one for a sign of damage.
const controlBytesMax = 512

// ValidateStored is Validate for a whole batch with the header h that another broker has stored. It may be a control
// batch, and compaction may have removed some or all of its records.
func ValidateStored(b []byte, h Header) error {
	switch got := crc32.Checksum(b[ChecksumStart:], castagnoli); {
	case got != h.CRC:
		return fmt.Errorf("%w: checksum %08x, header says %08x", ErrCorrupt, got, h.CRC)
	case !h.Codec().known():
		return fmt.Errorf("%w: %d", ErrUnsupportedCodec, h.Codec())
	case h.BaseOffset < 0 || h.LastOffsetDelta < 0 || h.BaseOffset >= math.MaxInt64-int64(h.LastOffsetDelta):
		return fmt.Errorf("%w: base offset %d, last offset delta %d", ErrInvalidRecord, h.BaseOffset, h.LastOffsetDelta)
	case h.RecordCount < 0 || h.RecordCount-1 > h.LastOffsetDelta:
		return fmt.Errorf("%w: %d records, last offset delta %d", ErrInvalidRecord, h.RecordCount, h.LastOffsetDelta)
	case h.IsControl() && (len(b) > controlBytesMax || h.Codec() != CodecNone): // compaction would compress it again
		return fmt.Errorf("%w: a control batch of %d bytes with the codec %s", ErrInvalidRecord, len(b), h.Codec())
	}
	return nil
}

func (h Header) checkFields(noSequenceAllowed bool) error {
	switch {
	case !h.Codec().known():
		return fmt.Errorf("%w: %d", ErrUnsupportedCodec, h.Codec())
	case h.IsControl():
		return fmt.Errorf("%w: control batch from a client", ErrInvalidRecord)
	case h.RecordCount <= 0:
		return fmt.Errorf("%w: record count %d must be positive", ErrInvalidRecord, h.RecordCount)
	case int64(h.LastOffsetDelta) != int64(h.RecordCount)-1:
		return fmt.Errorf("%w: last offset delta %d does not match record count %d",
			ErrInvalidRecord, h.LastOffsetDelta, h.RecordCount)
	case h.BaseOffset < 0 || h.BaseOffset > math.MaxInt64-int64(h.RecordCount):
		return fmt.Errorf("%w: base offset %d", ErrInvalidRecord, h.BaseOffset)
	case h.IsTransactional() && h.ProducerID < 0:
		return fmt.Errorf("%w: transactional batch has no producer id", ErrInvalidRecord)
	case h.ProducerID >= 0 && (h.ProducerEpoch < 0 || h.BaseSequence < 0 && !noSequenceAllowed):
		return fmt.Errorf("%w: producer %d has a negative epoch %d or sequence %d",
			ErrInvalidRecord, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case h.ProducerID < -1:
		return fmt.Errorf("%w: producer id %d", ErrInvalidRecord, h.ProducerID)
	}
	return nil
}

// NoTimestamp marks a record without a timestamp.
const NoTimestamp int64 = -1

// Rules are a topic's requirements for produced records; see Kafka's LogValidator.
type Rules struct {
	// KeysRequired refuses records without a key, which compaction would
	// remove.
	KeysRequired bool
	// LogAppendTime disables the timestamp checks, because the broker overwrites the timestamps.
	LogAppendTime bool
	// NowMs is the present time. A record may be at most MaxAfterMs ahead of
	// it (message.timestamp.after.max.ms) and MaxBeforeMs behind
	// (message.timestamp.before.max.ms). None of the three is negative.
	NowMs, MaxAfterMs, MaxBeforeMs int64
	// MaxPlainBytes bounds what a compressed batch may decompress to.
	MaxPlainBytes int
	// MaxRecordBytes bounds each record of a compressed batch (max.decompressed.message.bytes); 0 is no limit.
	MaxRecordBytes int
	// Compression is the topic's compression.type, or nil to keep the producer's. As in Kafka, a batch that has this codec
	// already keeps its level.
	Compression *Compression
}

// span returns the earliest and the latest time that a record may have.
func (r Rules) span() (earliest, latest int64) {
	if r.LogAppendTime {
		return math.MinInt64, math.MaxInt64
	}
	latest = math.MaxInt64
	if r.MaxAfterMs < math.MaxInt64-r.NowMs {
		latest = r.NowMs + r.MaxAfterMs
	}
	return r.NowMs - r.MaxBeforeMs, latest
}

// CheckRecords decodes every record of a batch that Validate has accepted, so that no consumer stops at the batch or
// skips offsets. If individual records are rejected, the error is a *RecordsError.
//
// It returns the batch to store: b, or a copy with the codec of the rules. It corrects the max timestamp in that batch.
// Retention and lookups by time use it, and some clients leave it unset (sarama before 1.44).
func CheckRecords(b []byte, h Header, rules Rules) (stored []byte, err error) {
	if h.Size() != int64(len(b)) || len(b) < HeaderBytes {
		return nil, fmt.Errorf("%w: length says %d bytes, got %d", ErrCorrupt, h.Size(), len(b))
	}
	if h.Attributes&AttrLogAppendTime != 0 { // Kafka refuses this bit in one kind of topic, and clears it in the other
		if rules.LogAppendTime {
			return nil, fmt.Errorf("%w: producers must not set the timestamp type LogAppendTime", ErrInvalidTimestamp)
		}
		h.Attributes &^= AttrLogAppendTime
		EditHeader(b, func() { h.append(b[:0]) })
	}
	convert := rules.Compression != nil && rules.Compression.Codec != h.Codec()
	check := func(w *workspace, plain []byte) error {
		newest, err := h.checkEach(plain, rules)
		if stored = b; err == nil && convert {
			stored, err = w.wrap(h, plain, *rules.Compression)
		}
		if err == nil && newest != h.MaxTimestamp {
			SetMaxTimestamp(stored, newest)
		}
		return err
	}
	if h.Codec() == CodecNone && !convert {
		err = check(nil, b[HeaderBytes:])
	} else {
		err = withPlain(h.Codec(), b[HeaderBytes:], rules.MaxPlainBytes, check)
	}
	return stored, err
}

// checkEach checks the uncompressed records. It returns their highest timestamp, or NoTimestamp.
func (h Header) checkEach(plain []byte, rules Rules) (newest int64, _ error) {
	newest = NoTimestamp
	earliest, latest := rules.span()
	s := scanner{rest: plain}
	var refused RecordsError
	var r rawRecord
	for i := range h.RecordCount {
		if rules.MaxRecordBytes > 0 && h.Codec() != CodecNone {
			if size, _ := binary.Varint(s.rest); size > int64(rules.MaxRecordBytes) {
				s.fail("it decompresses to %d bytes, but max.decompressed.message.bytes is %d", size, rules.MaxRecordBytes)
			}
		}
		if r = s.record(r.headers[:0]); r.offsetDelta != i {
			s.fail("its offset delta is %d, expected %d", r.offsetDelta, i)
		}
		ms := h.BaseTimestamp + r.timestampDelta
		switch newest = max(newest, ms); {
		case s.err != nil:
			return 0, fmt.Errorf("record %d of %d: %w", i, h.RecordCount, s.err)
		case rules.KeysRequired && r.key == nil:
			refused.add(i, "the topic is compacted, so each record needs a key")
		case ms != NoTimestamp && (ms < earliest || ms > latest):
			refused.add(i, "timestamp %d is not between %d and %d (message.timestamp.before.max.ms, message.timestamp.after.max.ms)", ms, earliest, latest)
			refused.wrongTime = true
		}
	}
	if len(s.rest) > 0 {
		return 0, fmt.Errorf("%w: %d bytes after the last of %d records", ErrInvalidRecord, len(s.rest), h.RecordCount)
	}
	if refused.Count > 0 {
		return 0, new(refused)
	}
	return newest, nil
}

// refusedNamedMax bounds how many records of a batch a RecordsError names. A
// batch of 1 MB can have 100,000 of them.
const refusedNamedMax = 1000

// RecordsError lists the records that caused a batch to be rejected (KIP-467). It wraps ErrInvalidTimestamp if any of
// them has a bad timestamp, and ErrInvalidRecord otherwise.
type RecordsError struct {
	// Records holds the first 1,000 rejected records. Count is the total.
	Records []RefusedRecord
	Count   int
	// wrongTime is true if a record was rejected for its timestamp.
	wrongTime bool
}

// RefusedRecord identifies a rejected record.
type RefusedRecord struct {
	// Index of the record in its batch, from 0.
	Index int32
	// Reason is the message for the client.
	Reason string
}

func (e *RecordsError) add(index int32, format string, args ...any) {
	e.Count++
	if len(e.Records) < refusedNamedMax {
		e.Records = append(e.Records, RefusedRecord{Index: index, Reason: fmt.Sprintf(format, args...)})
	}
}

// Error names the first record.
func (e *RecordsError) Error() string {
	first := e.Records[0]
	return fmt.Sprintf("%v: %d records were refused; record %d: %s", e.Unwrap(), e.Count, first.Index, first.Reason)
}

// Unwrap returns ErrInvalidTimestamp or ErrInvalidRecord.
func (e *RecordsError) Unwrap() error {
	if e.wrongTime {
		return ErrInvalidTimestamp
	}
	return ErrInvalidRecord
}

// Refused returns the records of a *RecordsError, or nil for any other error.
func Refused(err error) []RefusedRecord {
	if e, ok := errors.AsType[*RecordsError](err); ok {
		return e.Records
	}
	return nil
}
