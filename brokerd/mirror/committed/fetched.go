// Package committed finds the records that a read_committed consumer gets from a fetch response, and compares two
// copies of a partition by them. Brokers use it to mirror a partition, and `skiff mirror verify` to check the result.
//
// The batches come from another cluster, and are not trusted. The package does no I/O of its own.
package committed

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// ErrBadBatch is returned for a batch that cannot be copied. The error also wraps the one of recordbatch.
var ErrBadBatch = errors.New("cannot copy the batch")

// Fetched is one partition of a response to a read_committed fetch.
type Fetched struct {
	// Batches may end with an incomplete one.
	Batches []byte
	Aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
	// Start, Stable and High are the log start offset, the last stable offset and the high watermark.
	Start, Stable, High int64
}

// Prepared is what a mirror stores of a Fetched.
type Prepared struct {
	// Batches has the committed batches and the markers, without producer ids (I36). Their offsets may have gaps.
	Batches []byte
	// End is the offset after Batches, or 0. Next is the offset to fetch next. It is higher if later batches were dropped.
	End, Next int64
	// NewestMs is the highest timestamp of the last of Batches, or 0. LargestBytes is the size of the largest batch.
	NewestMs     int64
	LargestBytes int
}

// Prepare verifies the batches that a fetch at offset has returned, and drops those that are aborted or empty. It
// works in place, and decompresses nothing. With ErrBadBatch it also returns the batches before the bad one.
//
// Both clusters count producer ids from 0. A log that remembered the source's producer 0 would take the first batch of
// a new producer for a retry, and acknowledge it without writing it.
func Prepare(f Fetched, offset int64) (Prepared, error) {
	out, aborts := Prepared{Batches: f.Batches[:0], Next: offset}, NewAborts(f.Aborted)
	for rest, end := f.Batches, int64(0); len(rest) > 0 && out.Next < f.Stable; {
		h, whole, err := next(rest)
		switch progress := out.Next > offset; {
		case err != nil:
		case progress && (!whole || h.NextOffset() > f.Stable): // Kafka reads the stable offset before the records
			return out, nil
		case !whole:
			err = fmt.Errorf("%w: only %d bytes of it have arrived", recordbatch.ErrCorrupt, len(rest))
		case h.BaseOffset < end || h.NextOffset() <= out.Next || h.NextOffset() > f.Stable:
			err = fmt.Errorf("%w: it has the offsets %d to %d, and the last stable offset is %d",
				recordbatch.ErrCorrupt, h.BaseOffset, h.LastOffset(), f.Stable)
		}
		if err != nil {
			return out, fmt.Errorf("%w at offset %d: %w", ErrBadBatch, out.Next, err)
		}
		batch := rest[:h.Size()]
		if hidden := aborts.Hides(h, batch); h.RecordCount > 0 && (h.IsControl() || !hidden) {
			recordbatch.ClearProducer(batch)
			out.Batches, out.End, out.NewestMs = append(out.Batches, batch...), h.NextOffset(), h.MaxTimestamp
		}
		out.Next, out.LargestBytes = h.NextOffset(), max(out.LargestBytes, len(batch))
		rest, end = rest[len(batch):], h.NextOffset()
	}
	return out, nil
}

// next returns the header of the first batch in b, and verifies the batch if b has all of it.
func next(b []byte) (h recordbatch.Header, whole bool, err error) {
	h, err = recordbatch.Parse(b)
	switch {
	case len(b) < recordbatch.HeaderBytes && !errors.Is(err, recordbatch.ErrUnsupportedMagic):
		return h, false, nil
	case err != nil || h.Size() > int64(len(b)):
		return h, false, err
	}
	return h, true, recordbatch.ValidateStored(b[:h.Size()], h)
}
