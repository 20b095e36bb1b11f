// Package recordbatch parses, validates and builds Kafka record batches (format v2, KIP-98).
//
// The input comes from clients and is untrusted. Every length is checked before it is used, and decompression has a
// size limit.
package recordbatch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// HeaderBytes is the size of a batch without its records.
const HeaderBytes = 61

// ChecksumStart is the position of the first byte that a batch's checksum covers. The base offset and the leader epoch
// come before it, so the leader can set them without computing the checksum again.
const ChecksumStart = 21

const (
	// prefixBytes is the size of the base offset and the length field. Header.Length excludes them.
	prefixBytes = 12
	magicV2     = 2
)

// Bits of Header.Attributes above the codec.
const (
	AttrCodecMask     int16 = 0x07
	AttrLogAppendTime int16 = 1 << 3
	AttrTransactional int16 = 1 << 4
	AttrControl       int16 = 1 << 5
	AttrDeleteHorizon int16 = 1 << 6
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the fixed part of a batch; see Kafka's DefaultRecordBatch. Timestamps are in Unix milliseconds. The
// producer fields are -1 unless the batch is idempotent.
type Header struct {
	BaseOffset int64
	// Length is the size of the batch in bytes without the first 12.
	Length          int32
	LeaderEpoch     int32
	Magic           int8
	CRC             uint32
	Attributes      int16
	LastOffsetDelta int32
	BaseTimestamp   int64
	MaxTimestamp    int64
	ProducerID      int64
	ProducerEpoch   int16
	BaseSequence    int32
	RecordCount     int32
}

// Size is the size of the whole batch in bytes.
func (h Header) Size() int64 { return int64(h.Length) + prefixBytes }

// LastOffset is the offset of the batch's last record.
func (h Header) LastOffset() int64 { return h.BaseOffset + int64(h.LastOffsetDelta) }

// NextOffset returns the offset after the batch's last record.
func (h Header) NextOffset() int64 { return h.LastOffset() + 1 }

// IsIdempotent reports whether the batch has sequence numbers. Batches that a coordinator writes for a producer do not.
func (h Header) IsIdempotent() bool {
	return h.ProducerID >= 0 && h.ProducerEpoch >= 0 && h.BaseSequence >= 0 && !h.IsControl()
}

// Codec is how the records are compressed.
func (h Header) Codec() Codec { return Codec(h.Attributes & AttrCodecMask) }

// IsControl reports whether the batch holds a transaction marker.
func (h Header) IsControl() bool { return h.Attributes&AttrControl != 0 }

// IsTransactional reports whether the batch belongs to a transaction.
func (h Header) IsTransactional() bool { return h.Attributes&AttrTransactional != 0 }

// Parse decodes the header at the start of b. It checks only the magic and the minimum length, so b does not have to
// contain the whole batch.
func Parse(b []byte) (Header, error) {
	if len(b) < prefixBytes+5 {
		return Header{}, fmt.Errorf("%w: %d bytes are too short for a header", ErrCorrupt, len(b))
	}
	if magic := int8(b[16]); magic != magicV2 {
		if magic == 0 || magic == 1 {
			return Header{}, fmt.Errorf("%w: magic %d", ErrUnsupportedMagic, magic)
		}
		return Header{}, fmt.Errorf("%w: magic %d", ErrCorrupt, magic)
	}
	if len(b) < HeaderBytes {
		return Header{}, fmt.Errorf("%w: got %d bytes, but the header alone needs %d", ErrCorrupt, len(b), HeaderBytes)
	}
	h := decode(b)
	if h.Size() < HeaderBytes {
		return Header{}, fmt.Errorf("%w: length %d is below the minimum of %d", ErrCorrupt, h.Length, HeaderBytes-prefixBytes)
	}
	return h, nil
}

func decode(b []byte) Header {
	be := binary.BigEndian
	return Header{
		BaseOffset:      int64(be.Uint64(b)),
		Length:          int32(be.Uint32(b[8:])),
		LeaderEpoch:     int32(be.Uint32(b[12:])),
		Magic:           int8(b[16]),
		CRC:             be.Uint32(b[17:]),
		Attributes:      int16(be.Uint16(b[21:])),
		LastOffsetDelta: int32(be.Uint32(b[23:])),
		BaseTimestamp:   int64(be.Uint64(b[27:])),
		MaxTimestamp:    int64(be.Uint64(b[35:])),
		ProducerID:      int64(be.Uint64(b[43:])),
		ProducerEpoch:   int16(be.Uint16(b[51:])),
		BaseSequence:    int32(be.Uint32(b[53:])),
		RecordCount:     int32(be.Uint32(b[57:])),
	}
}

// EditHeader calls edit, which may change the header of batch, and then updates the checksum without reading the
// records. The leader can therefore set the append time while it holds the partition's lock.
// A wrong checksum stays wrong.
//
// A CRC is linear. If the checksum of the header changes by d, then the checksum of the header followed by n more bytes
// changes by d * x^(8n), modulo the CRC's polynomial.
func EditHeader(batch []byte, edit func()) {
	checksum, covered := batch[17:21], batch[ChecksumStart:HeaderBytes]
	delta := crc32.Checksum(covered, castagnoli)
	edit()
	delta ^= crc32.Checksum(covered, castagnoli)
	power := uint32(1 << (31 - 8)) // x^8
	for n := len(batch) - HeaderBytes; n > 0; n >>= 1 {
		if n&1 != 0 {
			delta = multiplyPolynomials(delta, power)
		}
		power = multiplyPolynomials(power, power)
	}
	binary.BigEndian.PutUint32(checksum, binary.BigEndian.Uint32(checksum)^delta)
}

// multiplyPolynomials returns a * b modulo the Castagnoli polynomial. As in hash/crc32, the highest bit stands for x^0.
func multiplyPolynomials(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
