package pipe

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
)

// cursors holds what a consumer has left to read. A group changes it from franz-go's goroutines.
type cursors struct {
	topic  string
	follow bool
	// planned is never written after newCursors.
	planned map[int32]records.Span

	// mu guards the following.
	mu sync.Mutex
	// owned has the unread offsets of each assigned partition. From is unresolved until the committed offset is known.
	owned map[int32]records.Span
	// stable is false while the group rebalances.
	stable bool
}

const unresolved = -1

func newCursors(topic string, spans []records.Span, follow bool) *cursors {
	c := &cursors{topic: topic, follow: follow, planned: map[int32]records.Span{}, owned: map[int32]records.Span{}}
	for _, s := range spans {
		c.planned[s.Partition] = s
	}
	return c
}

// plan returns the span of a partition. A partition that was added after the start has an empty one.
func (c *cursors) plan(partition int32) records.Span {
	s := c.planned[partition]
	if s.Partition = partition; c.follow {
		s.To = math.MaxInt64
	}
	return s
}

// assignAll returns the option for a consumer without a group.
func (c *cursors) assignAll() kgo.Opt {
	offsets := map[int32]kgo.Offset{}
	for p := range c.planned {
		if s := c.plan(p); s.From < s.To {
			c.owned[p], offsets[p] = s, kgo.NewOffset().At(s.From)
		}
	}
	c.stable = true
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.topic: offsets})
}

func (c *cursors) assigned(_ context.Context, _ *kgo.Client, added map[string][]int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range added[c.topic] {
		if _, resumed := c.owned[p]; !resumed {
			c.owned[p] = records.Span{Partition: p, From: unresolved, To: c.plan(p).To}
		}
	}
	c.stable = true
}

func (c *cursors) revoked(_ context.Context, _ *kgo.Client, removed map[string][]int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range removed[c.topic] {
		delete(c.owned, p)
	}
	c.stable = false
}

// resume starts each new partition at its committed offset, or else as planned.
func (c *cursors) resume(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p, offset := range offsets[c.topic] {
		s := c.plan(p)
		if committed := offset.EpochOffset().Offset; committed >= 0 {
			s.From = committed
		} else {
			offsets[c.topic][p] = kgo.NewOffset().At(s.From)
		}
		c.owned[p] = s
	}
	return offsets, nil
}

func (c *cursors) span(partition int32) records.Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owned[partition]
}

// advance sets the next offsets, and returns the partitions that have nothing left.
func (c *cursors) advance(reached map[int32]int64) (finished []int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p, s := range c.owned {
		if next, ok := reached[p]; ok {
			s.From = next
			c.owned[p] = s
		}
		if s.From >= s.To {
			finished = append(finished, p)
		}
	}
	return finished
}

// unfinished returns the spans that are known to have offsets left, by partition.
func (c *cursors) unfinished() (spans []records.Span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.owned {
		if s.From != unresolved && s.From < s.To {
			spans = append(spans, s)
		}
	}
	slices.SortFunc(spans, func(a, b records.Span) int { return int(a.Partition - b.Partition) })
	return spans
}

// finished reports whether the consumer has read all that it must.
func (c *cursors) finished() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.owned {
		if s.From < s.To {
			return false
		}
	}
	return c.stable && !c.follow
}
