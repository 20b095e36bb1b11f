package recordbatch

import (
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

func (h Header) checkFields(noSequenceAllowed bool) error {
	switch {
	case !h.Codec().known():
		return fmt.Errorf("%w: %d", ErrUnsupportedCodec, h.Codec())
	case h.IsControl():
		return fmt.Errorf("%w: control batch from a client", ErrInvalidRecord)
	case h.RecordCount <= 0:
		return fmt.Errorf("%w: record count %d must be positive", ErrInvalidRecord, h.RecordCount)
	case int64(h.LastOffsetDelta) != int64(h.RecordCount)-1:
		return fmt.Errorf("%w: last offset delta %d does not match record count %d", ErrInvalidRecord, h.LastOffsetDelta, h.RecordCount)
	case h.BaseOffset < 0 || h.BaseOffset > math.MaxInt64-int64(h.RecordCount):
		return fmt.Errorf("%w: base offset %d", ErrInvalidRecord, h.BaseOffset)
	case h.IsTransactional() && h.ProducerID < 0:
		return fmt.Errorf("%w: transactional batch has no producer id", ErrInvalidRecord)
	case h.ProducerID >= 0 && (h.ProducerEpoch < 0 || h.BaseSequence < 0 && !noSequenceAllowed):
		return fmt.Errorf("%w: producer %d has a negative epoch %d or sequence %d", ErrInvalidRecord, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case h.ProducerID < -1:
		return fmt.Errorf("%w: producer id %d", ErrInvalidRecord, h.ProducerID)
	}
	return nil
}
