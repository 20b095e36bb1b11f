package recordbatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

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

// allows reports whether the timestamps from oldest to newest are within the limits.
func (r Rules) allows(oldest, newest int64) bool {
	earliest, latest := r.span()
	return (oldest >= earliest || oldest == NoTimestamp) && newest <= latest
}

// CheckRecords checks the records of a batch that Validate has accepted. It returns their highest timestamp, or
// NoTimestamp. If individual records are rejected, the error is a *RecordsError.
//
// If the header has a different max timestamp, the caller must fix it with SetMaxTimestamp. Retention and lookups by
// time use the header, and some clients leave it unset (sarama before 1.44).
//
// CheckRecords runs for every produced batch, so it normally reads only the length and timestamp of each record. It
// decompresses a batch only if the rules are about keys or record sizes, or if the header's timestamps are implausible
// or out of range.
func CheckRecords(b []byte, h Header, rules Rules) (newest int64, err error) {
	if h.Size() != int64(len(b)) || len(b) < HeaderBytes {
		return 0, fmt.Errorf("%w: length says %d bytes, got %d", ErrCorrupt, h.Size(), len(b))
	}
	if h.Codec() == CodecNone {
		return h.checkPlain(b[HeaderBytes:], rules)
	}
	if !rules.KeysRequired && rules.MaxRecordBytes == 0 && (rules.LogAppendTime || h.timesAreCredible(rules)) {
		return h.MaxTimestamp, nil
	}
	err = withPlain(h.Codec(), b[HeaderBytes:], rules.MaxPlainBytes, func(plain []byte) (err error) {
		if newest, err = h.checkPlain(plain, rules); err != nil || rules.MaxRecordBytes == 0 {
			return err
		}
		return checkSizes(plain, rules.MaxRecordBytes)
	})
	return newest, err
}

// checkSizes returns an error if a record is larger than limit. checkPlain must have accepted the records.
func checkSizes(plain []byte, limit int) error {
	for i := 0; len(plain) > 0; i++ {
		size, n := varint(plain)
		if n <= 0 || size < 0 || size > int64(min(limit, len(plain)-n)) {
			return fmt.Errorf("%w: record %d decompresses to %d bytes, but max.decompressed.message.bytes is %d", ErrInvalidRecord, i, size, limit)
		}
		plain = plain[n+int(size):]
	}
	return nil
}

// checkPlain is CheckRecords for uncompressed records.
func (h Header) checkPlain(plain []byte, rules Rules) (int64, error) {
	if !rules.KeysRequired {
		oldest, newest, err := h.timesOf(plain)
		if err != nil || rules.allows(oldest, newest) {
			return newest, err
		}
	}
	return h.checkEach(plain, rules)
}

// timesAreCredible reports whether the header's timestamps are consistent and within the limits.
func (h Header) timesAreCredible(rules Rules) bool {
	return h.MaxTimestamp >= max(h.BaseTimestamp, 0) && rules.allows(h.BaseTimestamp, h.MaxTimestamp)
}

// minRecordBytes is the smallest record: attributes, two deltas, two lengths and
// a count, of one byte each.
const minRecordBytes = 6

// timesOf returns the lowest and highest record timestamp, ignoring NoTimestamp. It skips keys and values.
func (h Header) timesOf(plain []byte) (oldest, newest int64, err error) {
	oldest, newest = math.MaxInt64, NoTimestamp
	for i := range h.RecordCount {
		size, n := varint(plain)
		if n <= 0 || size < minRecordBytes || size > int64(len(plain)-n) {
			return 0, 0, fmt.Errorf("%w: record %d of %d has a length of %d, %d bytes are left", ErrInvalidRecord, i, h.RecordCount, size, len(plain)-max(n, 0))
		}
		record := plain[n : n+int(size)]
		plain = plain[n+int(size):]
		delta, n := varint(record[1:]) // skip the attributes
		if n <= 0 {
			return 0, 0, fmt.Errorf("%w: record %d of %d has no timestamp", ErrInvalidRecord, i, h.RecordCount)
		}
		if ms := h.BaseTimestamp + delta; ms != NoTimestamp {
			oldest, newest = min(oldest, ms), max(newest, ms)
		}
	}
	if len(plain) > 0 {
		return 0, 0, fmt.Errorf("%w: %d bytes after the last of %d records", ErrInvalidRecord, len(plain), h.RecordCount)
	}
	return oldest, newest, nil
}

// varint is binary.Varint with a fast path for one byte.
func varint(b []byte) (int64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return int64(b[0]>>1) ^ -int64(b[0]&1), 1
	}
	return binary.Varint(b)
}

// checkEach decodes every record and collects those that break the rules.
func (h Header) checkEach(plain []byte, rules Rules) (newest int64, err error) {
	newest = NoTimestamp
	next := h.BaseOffset
	refused := &RecordsError{}
	err = iteratePlain(h, plain, func(r Record) bool {
		newest = max(newest, r.TimestampMs)
		if r.Offset != next {
			return false
		}
		refused.check(int32(next-h.BaseOffset), r, rules)
		next++
		return true
	})
	if err != nil {
		return 0, err
	}
	if n := next - h.BaseOffset; n != int64(h.RecordCount) {
		return 0, fmt.Errorf("%w: record %d of %d does not carry offset delta %d", ErrInvalidRecord, n, h.RecordCount, n)
	}
	if refused.Count > 0 {
		return 0, refused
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

// check adds the record to e if it breaks the rules.
func (e *RecordsError) check(index int32, r Record, rules Rules) {
	reason := ""
	switch {
	case rules.KeysRequired && r.Key == nil:
		reason = "the topic is compacted, so each record needs a key"
	case !rules.allows(r.TimestampMs, r.TimestampMs):
		earliest, latest := rules.span()
		reason = fmt.Sprintf("timestamp %d is not between %d and %d (message.timestamp.before.max.ms, message.timestamp.after.max.ms)", r.TimestampMs, earliest, latest)
		e.wrongTime = true
	default:
		return
	}
	e.Count++
	if len(e.Records) < refusedNamedMax {
		e.Records = append(e.Records, RefusedRecord{Index: index, Reason: reason})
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
	var e *RecordsError
	if errors.As(err, &e) {
		return e.Records
	}
	return nil
}
