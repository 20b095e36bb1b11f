package records

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/exit"
)

// PositionKind says how a Position is given.
type PositionKind int

// The kinds of position.
const (
	AtStart   PositionKind = iota
	BeforeEnd              // Value offsets before the end
	AtOffset
	AtTime // the first record at or after Value, in Unix milliseconds
)

// Position is a place in each partition. The zero value is the start.
type Position struct {
	Kind  PositionKind
	Value int64
}

// End is the position after the last record.
var End = Position{Kind: BeforeEnd}

// ParsePosition parses start, end, an offset, a negative distance from the end, an RFC 3339 time, or a duration that
// is subtracted from now.
func ParsePosition(text string, now time.Time) (Position, error) {
	switch text {
	case "start":
		return Position{}, nil
	case "end":
		return End, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && text[0] != '-' {
		return Position{AtOffset, n}, nil
	} else if err == nil && -n >= 0 {
		return Position{BeforeEnd, -n}, nil
	}
	at, ok := human.ParseTime(text, now)
	if !ok {
		return Position{}, exit.Usage("use start, end, an offset (1200), a distance from the end (-10), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)",
			"%q is not an offset or a time", text)
	}
	return Position{AtTime, max(at.UnixMilli(), 0)}, nil // ListOffsets gives negative times other meanings
}

// Span is the offsets of a partition from From up to, but excluding, To.
type Span struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"`
}

// Isolation is Kafka's isolation level.
type Isolation int8

// The isolation levels.
const (
	ReadUncommitted Isolation = iota
	ReadCommitted
)

// Extents returns the offsets that each partition holds. With ReadCommitted they end at the last stable offset.
func (t *Topic) Extents(ctx context.Context, partitions []int32, isolation Isolation) ([]Span, error) {
	starts, err := t.offsets(ctx, partitions, inspect.OffsetStart)
	if err != nil {
		return nil, err
	}
	end := int64(inspect.OffsetEnd)
	if isolation == ReadCommitted {
		end = inspect.OffsetStable
	}
	ends, err := t.offsets(ctx, partitions, end)
	if err != nil {
		return nil, err
	}
	extents := make([]Span, len(partitions))
	for i, p := range partitions {
		extents[i] = Span{p, starts[p], max(starts[p], ends[p])}
	}
	return extents, nil
}

// Locate returns the offset of a position in each extent. An offset outside an extent becomes its start or its end.
func (t *Topic) Locate(ctx context.Context, extents []Span, at Position) (offsets []int64, err error) {
	var byTime map[int32]int64
	if at.Kind == AtTime {
		var partitions []int32
		for _, e := range extents {
			partitions = append(partitions, e.Partition)
		}
		if byTime, err = t.offsets(ctx, partitions, at.Value); err != nil {
			return nil, err
		}
	}
	for _, e := range extents {
		offsets = append(offsets, at.in(e, byTime[e.Partition]))
	}
	return offsets, nil
}

// in returns the offset of a position in an extent. For a time, it needs the result of ListOffsets.
func (at Position) in(extent Span, listed int64) int64 {
	offset := extent.From
	switch at.Kind {
	case AtStart:
	case BeforeEnd:
		offset = extent.To - at.Value
	case AtOffset:
		offset = at.Value
	case AtTime:
		if offset = listed; offset < 0 { // all records are older
			offset = extent.To
		}
	}
	return min(max(offset, extent.From), extent.To)
}

// CheckOffset returns an error if a position is an offset outside all extents.
func (t *Topic) CheckOffset(extents []Span, at Position) error {
	if at.Kind != AtOffset || len(extents) == 0 ||
		slices.ContainsFunc(extents, func(e Span) bool { return e.From <= at.Value && at.Value <= e.To }) {
		return nil
	}
	e, others := extents[0], ""
	if len(extents) > 1 {
		others = ", and no other partition has that offset"
	}
	return as(kerr.OffsetOutOfRange, exit.Failed("use start, end or an offset between them; `skiff topic describe NAME` shows the offsets",
		"offset %d is out of range: %s starts at offset %d and ends at %d%s",
		at.Value, t.PartitionName(e.Partition), e.From, e.To, others))
}

// offsets calls [inspect.Admin.OffsetsAt], and retries while leaders change.
func (t *Topic) offsets(ctx context.Context, partitions []int32, timestamp int64) (map[int32]int64, error) {
	found, failed := map[int32]int64{}, int32(0)
	err := t.retry(ctx, func() (err error) {
		leaders := map[inspect.PartitionID]int32{}
		for _, p := range partitions {
			if _, ok := found[p]; !ok {
				leaders[inspect.PartitionID{Topic: t.Name, Partition: p}] = t.leaders[p]
			}
		}
		for id, o := range t.Admin.OffsetsAt(ctx, leaders, timestamp) {
			if o.Err == nil {
				found[id.Partition] = o.Offset
			} else if err == nil || id.Partition < failed {
				failed, err = id.Partition, o.Err
			}
		}
		return err
	})
	return found, Failure(t.PartitionName(failed), err)
}
