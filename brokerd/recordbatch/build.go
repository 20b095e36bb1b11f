package recordbatch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
)

// BuildOptions configures Build. The zero value gives an uncompressed, non-idempotent batch at offset 0.
type BuildOptions struct {
	Codec Codec
	// Xerial frames snappy as Java's clients do.
	Xerial      bool
	BaseOffset  int64
	LeaderEpoch int32
	// Producer, when given, makes the batch idempotent, unless its base sequence is NoSequence.
	Producer *Producer
	// Attributes holds additional attribute bits.
	Attributes int16
}

// Producer holds the producer fields of an idempotent batch.
type Producer struct {
	ID           int64
	Epoch        int16
	BaseSequence int32
}

// Build encodes records as one batch. It ignores Record.Offset and numbers them from BaseOffset. It is only for
// tests, tools and the broker's own records.
func Build(records []Record, o BuildOptions) ([]byte, error) {
	if len(records) == 0 || len(records) > math.MaxInt32 {
		return nil, fmt.Errorf("%w: cannot build a batch of %d records", ErrInvalidRecord, len(records))
	}
	if !o.Codec.known() {
		return nil, fmt.Errorf("%w: %d", ErrUnsupportedCodec, o.Codec)
	}
	var plain []byte
	base, newest := records[0].TimestampMs, records[0].TimestampMs
	for i, r := range records {
		newest = max(newest, r.TimestampMs)
		plain = appendRecord(plain, rawRecord{r.TimestampMs - base, int32(i), r.Key, r.Value, r.Headers})
	}
	h := Header{
		BaseOffset: o.BaseOffset, LeaderEpoch: o.LeaderEpoch, Magic: magicV2,
		Attributes:      o.Attributes,
		LastOffsetDelta: int32(len(records) - 1), BaseTimestamp: base, MaxTimestamp: newest,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, RecordCount: int32(len(records)),
	}
	if o.Producer != nil {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = o.Producer.ID, o.Producer.Epoch, o.Producer.BaseSequence
	}
	return new(workspace).wrap(h, plain, Compression{Codec: o.Codec, Xerial: o.Xerial})
}

// append encodes the header. It does not compute the CRC.
func (h Header) append(out []byte) []byte {
	be := binary.BigEndian
	out = be.AppendUint64(out, uint64(h.BaseOffset))
	out = be.AppendUint32(out, uint32(h.Length))
	out = be.AppendUint32(out, uint32(h.LeaderEpoch))
	out = append(out, byte(h.Magic))
	out = be.AppendUint32(out, h.CRC)
	out = be.AppendUint16(out, uint16(h.Attributes))
	out = be.AppendUint32(out, uint32(h.LastOffsetDelta))
	out = be.AppendUint64(out, uint64(h.BaseTimestamp))
	out = be.AppendUint64(out, uint64(h.MaxTimestamp))
	out = be.AppendUint64(out, uint64(h.ProducerID))
	out = be.AppendUint16(out, uint16(h.ProducerEpoch))
	out = be.AppendUint32(out, uint32(h.BaseSequence))
	return be.AppendUint32(out, uint32(h.RecordCount))
}

// Seal recomputes the checksum of a batch. It does nothing if batch is shorter than a header.
func Seal(batch []byte) {
	if len(batch) >= HeaderBytes {
		binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[ChecksumStart:], castagnoli))
	}
}

// SetMaxTimestamp sets the max timestamp in a batch's header and updates the checksum.
func SetMaxTimestamp(batch []byte, timestampMs int64) {
	if len(batch) >= HeaderBytes {
		EditHeader(batch, func() { binary.BigEndian.PutUint64(batch[35:], uint64(timestampMs)) })
	}
}

// SetPosition sets the base offset and the leader epoch of a batch. The checksum does not cover them.
func SetPosition(batch []byte, baseOffset int64, leaderEpoch int32) {
	h := decode(batch)
	h.BaseOffset, h.LeaderEpoch = baseOffset, leaderEpoch
	h.append(batch[:0])
}

// SetLogAppendTime gives all records of a batch the broker's timestamp, and updates the checksum.
func SetLogAppendTime(batch []byte, timestampMs int64) {
	h := decode(batch)
	h.Attributes |= AttrLogAppendTime
	h.MaxTimestamp = timestampMs
	EditHeader(batch, func() { h.append(batch[:0]) })
}

// ClearProducer removes the producer id, epoch and sequence from a batch, and updates the checksum. A control batch
// stays transactional, as all of Kafka's are.
func ClearProducer(batch []byte) {
	h := decode(batch)
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, NoSequence
	if !h.IsControl() {
		h.Attributes &^= AttrTransactional
	}
	if h != decode(batch) {
		EditHeader(batch, func() { h.append(batch[:0]) })
	}
}

// EmptyBatch returns a batch without records that has the offsets, leader epoch and producer fields of h. See Kafka's
// DefaultRecordBatch.writeEmptyHeader.
func (h Header) EmptyBatch() []byte {
	h.Length, h.RecordCount = HeaderBytes-prefixBytes, 0
	h.Attributes &= AttrTransactional | AttrControl
	h.BaseTimestamp, h.MaxTimestamp = NoTimestamp, NoTimestamp
	batch := h.append(make([]byte, 0, HeaderBytes))
	Seal(batch)
	return batch
}

// Placeholder returns the header of a batch that only covers offsets. EmptyBatch encodes it.
func Placeholder(baseOffset int64, lastOffsetDelta, leaderEpoch int32) Header {
	return Header{
		BaseOffset: baseOffset, LastOffsetDelta: lastOffsetDelta, LeaderEpoch: leaderEpoch, Magic: magicV2,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: NoSequence,
	}
}
