package partlog

import (
	"fmt"
	"hash/crc32"
	"math"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// parseHeader parses the header at the start of b and checks that its offsets and record count are possible. b does not
// have to contain the whole batch.
func parseHeader(b []byte) (recordbatch.Header, error) {
	h, err := recordbatch.Parse(b)
	switch {
	case err != nil:
		// The cause is not wrapped: on disk, an old magic means damage and not an old client.
		return h, fmt.Errorf("%w: %s", ErrCorruptBatch, err.Error())
	case h.BaseOffset < 0 || h.LastOffsetDelta < 0 || h.BaseOffset > math.MaxInt64-int64(h.LastOffsetDelta)-1:
		return h, fmt.Errorf("%w: invalid base offset %d or last offset delta %d",
			ErrCorruptBatch, h.BaseOffset, h.LastOffsetDelta)
	case h.RecordCount < 0 || int64(h.RecordCount) > int64(h.LastOffsetDelta)+1:
		return h, fmt.Errorf("%w: invalid record count %d for %d offsets",
			ErrCorruptBatch, h.RecordCount, int64(h.LastOffsetDelta)+1)
	}
	return h, nil
}

// checkCRC verifies the checksum of the batch at the start of b, which has header h.
func checkCRC(h recordbatch.Header, b []byte) error {
	return compareCRC(h, crc32.Checksum(b[recordbatch.ChecksumStart:h.Size()], castagnoli))
}

func compareCRC(h recordbatch.Header, got uint32) error {
	if got != h.CRC {
		return fmt.Errorf("%w: offsets %d to %d have checksum %08x, header says %08x",
			ErrCorruptBatch, h.BaseOffset, h.LastOffset(), got, h.CRC)
	}
	return nil
}

// mayBeMarker reports whether a batch is a marker, or was one before damage changed an attribute.
func mayBeMarker(h recordbatch.Header) bool {
	return h.IsMarker() || h.Size() == recordbatch.MarkerBytes && h.BaseSequence < 0 && (h.IsControl() || h.IsTransactional())
}

// isPlaceholder reports whether the batch only covers offsets whose records were removed by compaction.
func isPlaceholder(h recordbatch.Header) bool {
	return h.Size() == recordbatch.HeaderBytes && h.RecordCount == 0 && h.ProducerID < 0 && !h.IsControl()
}

// lastSequence returns the sequence number of the batch's last record.
func lastSequence(h recordbatch.Header) int32 { return addSequence(h.BaseSequence, h.LastOffsetDelta) }
