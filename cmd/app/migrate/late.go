package migrate

import (
	"context"
	"fmt"
	"slices"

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

// lateWrites checks those of the topics that are promoted. ends has the source's end offsets before the promotion, if
// this command has made it.
func (m *Mirror) lateWrites(
	ctx context.Context, topics []string, ends map[inspect.PartitionID]int64,
) ([]LateWrite, error) {
	pairs, err := m.comparable(ctx, slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		_, promotedNow := ends[inspect.PartitionID{Topic: name}]
		return m.Image.IsMirrored(name) && !promotedNow
	}))
	if err != nil {
		return nil, err
	}
	return eachLog(ctx, pairs, func(ctx context.Context, p *pair) (*LateWrite, error) {
		end, known := ends[p.ID()]
		last, _, err := m.Source.lastRecord(ctx, p.there, end) // the offsets also rise with markers alone
		if err != nil {
			return nil, err
		} else if known && last >= 0 { // even if it was still copied, its producer is running
			return &LateWrite{p.record.Topic, p.number, last, false}, nil
		}
		return p.lateWrite(ctx, last)
	})
}

// lateWrite returns nil if a promoted partition has the source's last record, and the source has no undecided one. last
// is that record's offset, or -1. It cannot see records at offsets that this cluster has deleted or compacted.
func (p *pair) lateWrite(ctx context.Context, last int64) (_ *LateWrite, err error) {
	var r committed.Result
	if last >= 0 && last < p.here.Stable {
		r, err = p.compareTail(ctx, last+1)
	}
	if last >= p.here.Stable || r.Difference != committed.None {
		return &LateWrite{p.record.Topic, p.number, last, false}, err
	} else if p.there.Stable < p.there.End {
		return &LateWrite{p.record.Topic, p.number, p.there.Stable, true}, err
	}
	return nil, err
}
