package migrate

import (
	"context"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// LateWrite is a partition of a promoted topic that was written to on the source.
type LateWrite struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Offset is that of the source's last record, or with Undecided the first one that consumers cannot read yet.
	Offset int64 `json:"offset"`
	// Undecided means that the records are in an open transaction, or not replicated.
	Undecided bool `json:"undecided"`
}

// String returns a sentence that names the partition.
func (w LateWrite) String() string {
	if w.Undecided {
		return fmt.Sprintf("%s-%d has uncommitted records on the source from offset %d", w.Topic, w.Partition, w.Offset)
	}
	return fmt.Sprintf("%s-%d has new records on the source up to offset %d", w.Topic, w.Partition, w.Offset)
}

// LateWrites returns the partitions whose last record on the source is missing here, or that have undecided records
// there. It skips the topics that are not promoted. It cannot see a record at an offset that this cluster has deleted
// or compacted.
func (m *Mirror) LateWrites(ctx context.Context, topics []string) ([]LateWrite, error) {
	return m.lateWrites(ctx, topics, nil)
}

// lateWrites also gets the source's end offsets before the promotion, where they are known. Any record above them is
// late, even if it was still copied, because its producer is running.
func (m *Mirror) lateWrites(
	ctx context.Context, topics []string, ends map[inspect.PartitionID]int64,
) ([]LateWrite, error) {
	var promoted []string
	for _, name := range topics {
		if t, ok := m.Topic(name); ok && t.Promoted {
			promoted = append(promoted, name)
		}
	}
	if len(promoted) == 0 {
		return []LateWrite{}, nil
	}
	p, err := m.describe(ctx, promoted)
	if err != nil {
		return nil, err
	}
	compacted, err := m.compacted(ctx, p)
	if err != nil {
		return nil, err
	}
	return eachLog(ctx, flatten(p.there), func(ctx context.Context, there Log) (*LateWrite, error) {
		end, known := ends[there.ID()]
		last, _, err := m.Source.lastRecord(ctx, there, end) // the offsets also rise with markers alone
		here, _ := p.copyOf(there)
		late := last >= 0 && (known || last >= here.Stable)
		if last >= 0 && !late && err == nil {
			var r committed.Result
			r, err = committed.Compare(ctx, m.here.side(here, tailBytes), m.Source.side(there, tailBytes),
				committed.Options{From: last, To: last + 1, Compacted: compacted[there.Topic], PlainBytesMax: batchBytesMax})
			late = r.Difference != committed.None
		}
		if late {
			return &LateWrite{there.Topic, there.Number, last, false}, err
		} else if there.Stable < there.End {
			return &LateWrite{there.Topic, there.Number, there.Stable, true}, err
		}
		return nil, err
	})
}
