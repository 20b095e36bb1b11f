package recordbatch

import (
	"encoding/binary"
	"fmt"
)

const (
	// MarkerBytes is the size of a new marker. Compaction adds a few bytes when it sets the delete horizon.
	MarkerBytes = 78
	// NoSequence is the base sequence of a batch that a coordinator writes for a producer.
	NoSequence int32 = -1
)

// The control record of a marker; see Kafka's ControlRecordType and EndTransactionMarker. Sizes are in bytes.
//
//	key     version 2 | type 2
//	value   version 2 | coordinator epoch 4
const (
	markerKeyBytes   = 4
	markerValueBytes = 6
	controlAbort     = 0
	controlCommit    = 1
)

// Marker ends a producer's transaction in one partition (KIP-98).
type Marker struct {
	ProducerID    int64
	ProducerEpoch int16
	// CoordinatorEpoch is the leader epoch of the partition of __transaction_state that decided the transaction.
	CoordinatorEpoch int32
	// Commit is false if the marker aborts the transaction.
	Commit bool
}

// IsMarker reports whether the batch is a control batch with a record. ParseMarker decodes it.
func (h Header) IsMarker() bool { return h.IsControl() && h.RecordCount > 0 }

// Batch encodes the marker as a control batch at offset 0.
func (m Marker) Batch(timestampMs int64) []byte {
	key, value := make([]byte, markerKeyBytes), make([]byte, markerValueBytes)
	if m.Commit {
		binary.BigEndian.PutUint16(key[2:], controlCommit)
	}
	binary.BigEndian.PutUint32(value[2:], uint32(m.CoordinatorEpoch))
	h := Header{
		Length: MarkerBytes - prefixBytes, Magic: magicV2, Attributes: AttrTransactional | AttrControl,
		BaseTimestamp: timestampMs, MaxTimestamp: timestampMs,
		ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, BaseSequence: NoSequence, RecordCount: 1,
	}
	batch := appendRecord(h.append(make([]byte, 0, MarkerBytes)), rawRecord{key: key, value: value})
	Seal(batch)
	return batch
}

// ParseMarker decodes the marker at the start of batch. It returns ErrInvalidRecord for any other batch, and does not
// verify the checksum. Like Kafka, it accepts later versions of the key and the value, which may only add fields.
func ParseMarker(batch []byte) (Marker, error) {
	h, err := Parse(batch)
	switch {
	case err != nil:
		return Marker{}, err
	case h.Size() > int64(len(batch)):
		return Marker{}, fmt.Errorf("%w: only %d of %d bytes are present", ErrCorrupt, len(batch), h.Size())
	case !h.IsControl() || !h.IsTransactional() || h.Codec() != CodecNone || h.RecordCount != 1 || h.ProducerID < 0 || h.ProducerEpoch < 0:
		return Marker{}, fmt.Errorf("%w: the batch at offset %d is not a marker", ErrInvalidRecord, h.BaseOffset)
	}
	s := scanner{rest: batch[HeaderBytes:h.Size()]}
	r := s.record(nil)
	switch {
	case s.err != nil:
		return Marker{}, s.err
	case len(r.key) < markerKeyBytes || len(r.value) < markerValueBytes ||
		binary.BigEndian.Uint16(r.key[2:]) > controlCommit:
		return Marker{}, fmt.Errorf("%w: the control record at offset %d is neither a commit nor an abort",
			ErrInvalidRecord, h.BaseOffset)
	}
	return Marker{
		ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch,
		CoordinatorEpoch: int32(binary.BigEndian.Uint32(r.value[2:])),
		Commit:           binary.BigEndian.Uint16(r.key[2:]) == controlCommit,
	}, nil
}
