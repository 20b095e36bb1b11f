package mirror

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
)

// checkBytes is the size of the reads of a check. It needs only the last batch or two.
const checkBytes = 64 << 10

// locate finds the partition in the source's description of its topic.
func (p *partition) locate(topic source.Topic) error {
	switch {
	case topic.Err != nil:
		return topic.Err
	case !p.record.SameSource(topic.ID):
		return fmt.Errorf("%w: its id is %s, and was %s", errRecreated, fsm.UUID(topic.ID), p.record.SourceTopicID)
	case int(p.id.Partition) >= len(topic.Partitions):
		return fmt.Errorf("%w: the topic has only %d partitions there", errDeleted, len(topic.Partitions))
	}
	p.from = topic.Partitions[p.id.Partition]
	return nil
}

// check verifies that the source continues the local log, and sets the position (I39). end is the source's log end
// offset. The check cannot see a difference that the source has deleted or compacted.
//
// After it has found other records, it only passes again if it sees equal ones. The source may have been a deposed
// leader. But if it only deletes or compacts the records that differ, the partition must stay stopped.
func (p *partition) check(
	ctx context.Context, theirs committed.Side, end int64, plainBytesMax int, now time.Time,
) error {
	state, err := p.local.State()
	if err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	if end < state.End {
		p.diverged = fmt.Errorf("%w: its log ends at offset %d, and this one at %d", errDiverged, end, state.End)
		return p.diverged
	}
	ours := committed.Side{Start: state.Start, Read: func(_ context.Context, offset int64) (committed.Fetched, error) {
		batches, err := p.local.Read(state, offset, checkBytes)
		if err != nil {
			err = fmt.Errorf("%w: %w", errLocal, err)
		}
		return committed.Fetched{Batches: batches, Stable: state.End}, err
	}}
	found, err := committed.CompareTail(ctx, ours, theirs,
		committed.Options{To: state.End, Compacted: state.Compacted, Markers: true, PlainBytesMax: plainBytesMax})
	switch {
	case err != nil:
		return err
	case found.Difference == committed.OnlyInFirst && p.diverged == nil:
		// The source may have begun to compact the topic, and that config has yet to arrive.
		return fmt.Errorf("%w: it has no record at offset %d", errDiverged, found.Offset)
	case found.Difference != committed.None:
		p.diverged = fmt.Errorf("%w: it has another record at offset %d", errDiverged, found.Offset)
	case found.Equal > 0 || theirs.Start == state.End && state.Start == state.End:
		p.diverged = nil
	}
	if p.diverged == nil {
		p.known, p.unreplicated = state, nil
		p.resume(theirs.Start, end, now)
	}
	return p.diverged
}

// resume sets the position after a check. It reports the records that the source has deleted before they were copied,
// because a consumer here skips them without an error. In a repartition topic it only counts them: Kafka Streams
// deletes what it has processed, often within a second.
func (p *partition) resume(start, end int64, now time.Time) {
	p.position, p.sourceStart, p.fetchedAt = max(p.known.End, start), start, now
	p.update(func(s *progress) {
		if from := max(p.known.End, p.skippedTo); start > from && (!s.measuredAt.IsZero() || p.known.End > 0) {
			s.skippedRecords += min(start-from, 1<<42) // the source's numbers must not overflow the sums
			if !strings.HasSuffix(p.record.Topic, "-repartition") {
				s.skipped = problem{cause: causeSkipped, topic: p.record.Topic, since: now,
					detail: fmt.Sprintf("the source deleted the offsets %d to %d before they were copied", from, start-1)}
			}
		}
		if s.problem.cause != causeBadBatch { // only a fetch shows whether that batch is still there
			s.problem = problem{}
		}
		s.active, s.measuredAt, s.position, s.sourceEnd = true, cmp.Or(s.measuredAt, now), p.position, end
	})
	p.skippedTo = max(p.skippedTo, start)
}
