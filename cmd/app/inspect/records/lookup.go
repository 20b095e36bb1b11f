package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/exit"
)

// ErrNoRecord is returned when an offset has no record.
var ErrNoRecord = errors.New("has no record")

// dialLimited returns a client that refuses a response above BatchBytesMax before it allocates the memory.
func (t *Topic) dialLimited() (*kgo.Client, error) {
	return t.Admin.Dial(kgo.BrokerMaxReadBytes(BatchBytesMax), kgo.FetchMaxBytes(fetchBytesMax))
}

// Lookup returns the record at an offset, and reports whether a consumer with ReadCommitted gets it.
func (t *Topic) Lookup(ctx context.Context, partition int32, offset int64, cut Cut) (found Excerpt, committed bool, _ error) {
	partitions, err := t.Select([]int32{partition})
	if err != nil {
		return found, false, err
	}
	kafka, err := t.dialLimited()
	if err != nil {
		return found, false, err
	}
	defer kafka.Close()
	var held Span
	for _, isolation := range []Isolation{ReadCommitted, ReadUncommitted} {
		extents, err := t.Extents(ctx, partitions, isolation)
		if err != nil {
			return found, false, err
		}
		if held = extents[0]; offset < held.From || offset >= held.To {
			continue
		}
		var unreadable error
		f := fetcher{topic: t, kafka: kafka, isolation: isolation, bytes: fetchBytesMin}
		_, err = f.batches(ctx, Span{partition, offset, offset + 1}, func(_ recordbatch.Header, batch []byte) bool {
			unreadable = iterate(batch, func(r recordbatch.Record) bool {
				if r.Offset == offset {
					found = cut.excerpt(t.Name, partition, r)
				}
				return r.Offset < offset
			})
			return false
		})
		if errors.Is(err, errBatchTooLarge) || unreadable != nil {
			return found, false, exit.Failed("try `skiff topic consume NAME --partition N --from OFFSET -n 1`",
				"%s at offset %d: %w", t.PartitionName(partition), offset, cmp.Or(unreadable, errBatchTooLarge))
		}
		if err != nil || found.Topic != "" {
			return found, isolation == ReadCommitted, err
		}
	}
	why := "that offset is a transaction marker, or compaction has removed its record"
	if offset < held.From || offset >= held.To {
		why = fmt.Sprintf("the partition starts at offset %d and ends at %d", held.From, held.To)
	}
	return found, false, exit.Failed(why, "%s %w at offset %d", t.PartitionName(partition), ErrNoRecord, offset)
}
