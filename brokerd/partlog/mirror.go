package partlog

import (
	"fmt"
	"math"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// mirroredSpanMax bounds the offsets from the first segment to the end of a mirrored log. A gap needs a segment for
// every 2^31 offsets, so without it a source could create any number of files. The log start offset would not do,
// because the source moves it, and the segments below it stay until the next Retain.
const mirroredSpanMax = 1 << 42

// AppendMirrored appends whole batches of another cluster at their own offsets, and writes leaderEpoch into them. They
// must have no producer id (I36). Placeholders fill the gaps before them, and the offsets from their end up to end.
//
// The error is ErrNonContiguous if a batch starts below the log end or too far above it. The others are those of
// AppendAsFollower. The batches before an invalid one are appended.
func (l *Log) AppendMirrored(batches []byte, end int64, leaderEpoch int32) (AppendInfo, error) {
	filled, refused := fillGaps(batches, offsetSpan{l.view.Load().segments[0].base, l.EndOffset()}, end, leaderEpoch)
	info, err := l.AppendAsFollower(filled, leaderEpoch)
	if err != nil {
		return info, err
	}
	return info, refused
}

// offsetSpan is the base of the first segment, and the end offset of a log.
type offsetSpan struct{ start, end int64 }

// fillGaps returns the leading valid batches with their placeholders. It copies them only if there is a gap.
func fillGaps(batches []byte, log offsetSpan, end int64, leaderEpoch int32) (filled []byte, err error) {
	var copied, at int // filled has batches[:copied], and batches[:at] are valid
	cover := func(upTo, next int64) error {
		if upTo < log.end || next-log.start > mirroredSpanMax {
			return fmt.Errorf("%w: the batch starts at offset %d, want from the log end offset %d up to %d",
				ErrNonContiguous, upTo, log.end, log.start+mirroredSpanMax)
		}
		for log.end < upTo {
			h := recordbatch.Placeholder(log.end, int32(min(upTo-log.end, math.MaxInt32)-1), leaderEpoch)
			filled, copied = append(append(filled, batches[copied:at]...), h.EmptyBatch()...), at
			log.end = h.NextOffset()
		}
		log.end = next
		return nil
	}
	for at < len(batches) && err == nil {
		var h recordbatch.Header
		switch h, err = parseHeader(batches[at:]); {
		case err != nil:
		case h.Size() > int64(len(batches)-at) || h.ProducerID != -1:
			err = fmt.Errorf("%w: the batch at offset %d is incomplete, or has a producer id", ErrCorruptBatch, h.BaseOffset)
		default:
			if err = cover(h.BaseOffset, h.NextOffset()); err == nil {
				recordbatch.SetPosition(batches[at:], h.BaseOffset, leaderEpoch)
				at += int(h.Size())
			}
		}
	}
	if err == nil && end > log.end {
		err = cover(end, end)
	}
	if filled == nil {
		return batches[:at], err
	}
	return append(filled, batches[copied:at]...), err
}

// InTransaction reports whether a producer has an open transaction in the log.
func (l *Log) InTransaction(producerID int64) bool {
	l.writer.lock()
	defer l.writer.unlock()
	return l.producers.txns.isOpen(producerID)
}
