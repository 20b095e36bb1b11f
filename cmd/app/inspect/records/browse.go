package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
)

// answerTimeout is how long a page waits for the offsets from a broker before it goes on without its partitions.
const answerTimeout = 1500 * time.Millisecond

// Query selects a page of records.
type Query struct {
	// Partitions is empty for all partitions.
	Partitions []int32
	// From is nil for the newest records first. Otherwise the page has the oldest first.
	From *Position
	// Cursor is the Next of the previous page of the same query, or nil.
	Cursor Cursor
	// Key, if not nil, must equal the key. Text, if not empty, must occur in the key or the value.
	Key, Text []byte
	Isolation Isolation
	// Limit is the number of records on the page.
	Limit int
	Cut   Cut
	// The reading ends early after this many Bytes, or after this Time. The page then has a cursor to go on.
	Bytes int64
	Time  time.Duration
}

func (q *Query) matches(key, value []byte) bool {
	return (q.Key == nil || key != nil && bytes.Equal(key, q.Key)) &&
		(bytes.Contains(value, q.Text) || bytes.Contains(key, q.Text))
}

// Page is a part of the records of a topic. The records of one partition are in the order of their offsets, and the
// partitions are merged by time. Following Next returns each record once.
type Page struct {
	Records []Excerpt `json:"records"`
	// Offsets counts the offsets that the query covers, and Unread those that are left for the next pages.
	Offsets int64 `json:"offsets"`
	Unread  int64 `json:"unread"`
	// Uncommitted counts the newest offsets that open transactions hide from ReadCommitted.
	Uncommitted int64 `json:"uncommitted"`
	// KeyPartition is where Java's producer puts the key of the query. It is nil without a key.
	KeyPartition *int32 `json:"key_partition,omitempty"`
	// Next is nil after the last page.
	Next Cursor `json:"next,omitempty"`
	// Failed says why partitions could not be read.
	Failed map[int32]string `json:"failed,omitempty"`
}

// Cursor has the offset at which the reading goes on in each partition. Its text is for example "0-554.3-12".
type Cursor map[int32]int64

// String implements [fmt.Stringer].
func (c Cursor) String() string {
	var parts []string
	for _, p := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%d-%d", p, c[p]))
	}
	return strings.Join(parts, ".")
}

// MarshalText implements [encoding.TextMarshaler].
func (c Cursor) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (c *Cursor) UnmarshalText(text []byte) error {
	*c = Cursor{}
	for part := range strings.SplitSeq(string(text), ".") {
		left, right, _ := strings.Cut(part, "-")
		partition, err := strconv.ParseUint(left, 10, 31)
		offset, offsetErr := strconv.ParseUint(right, 10, 63)
		if err != nil || offsetErr != nil {
			return exit.Usage("start again at the first page", "the cursor has %.40q, want PARTITION-OFFSET", part)
		}
		(*c)[int32(partition)] = int64(offset)
	}
	return nil
}

// PartitionOf returns the partition in which Java's producer puts a key, unless partitions were added since.
func (t *Topic) PartitionOf(key []byte) int32 {
	return int32(kgo.StickyKeyPartitioner(nil).ForTopic(t.Name).Partition(&kgo.Record{Key: key}, len(t.leaders)))
}

// Browse returns a page of records. A partition that cannot be read is in Page.Failed. It holds one record batch and
// about two pages of excerpts in memory.
func (t *Topic) Browse(ctx context.Context, q Query) (*Page, error) {
	partitions, err := t.Select(q.Partitions)
	if err != nil {
		return nil, err
	}
	kafka, err := t.dialLimited()
	if err != nil {
		return nil, err
	}
	defer kafka.Close()
	s := &scan{Query: q, topic: t, kafka: kafka, page: &Page{Records: []Excerpt{}, Failed: map[int32]string{}}}
	if err := s.plan(ctx, partitions); err != nil {
		return nil, err
	}
	if s.began = time.Now(); q.Key != nil {
		s.page.KeyPartition = new(t.PartitionOf(q.Key))
		likely := slices.DeleteFunc(slices.Clone(s.lanes), func(l *lane) bool { return l.Partition != *s.page.KeyPartition })
		if err := s.run(ctx, likely, 0.5); err != nil || len(s.best) > 0 {
			return s.result(), err
		}
	}
	err = s.run(ctx, s.lanes, 1) // other clients use other hashes
	return s.result(), err
}

// plan finds the unread offsets of each partition.
func (s *scan) plan(ctx context.Context, partitions []int32) error {
	starts, ends := s.list(ctx, partitions, inspect.OffsetStart), s.list(ctx, partitions, inspect.OffsetEnd)
	visible, byTime := ends, map[int32]int64{}
	if s.Isolation == ReadCommitted {
		visible = s.list(ctx, partitions, inspect.OffsetStable)
	}
	if s.From != nil && s.From.Kind == AtTime {
		byTime = s.list(ctx, partitions, s.From.Value)
	}
	var extents []Span
	for _, p := range partitions {
		if _, failed := s.page.Failed[p]; failed {
			continue
		}
		span := Span{p, starts[p], max(starts[p], visible[p])}
		extents = append(extents, Span{p, starts[p], ends[p]})
		s.page.Uncommitted += max(0, ends[p]-span.To)
		if s.From != nil {
			span.From = s.From.in(span, byTime[p])
		}
		s.page.Offsets += span.To - span.From
		if offset, ok := s.Cursor[p]; ok && s.From != nil {
			span.From = min(max(offset, starts[p]), span.To)
		} else if s.Cursor != nil && s.From == nil {
			span.To = min(max(offset, span.From), span.To) // a partition that is not in the cursor is finished
		}
		s.lanes = append(s.lanes, &lane{Span: span, window: 1, rank: math.MinInt64})
	}
	if s.From != nil && s.Cursor == nil && len(s.page.Failed) == 0 {
		return s.topic.CheckOffset(extents, *s.From)
	}
	return nil
}

// list returns an offset for each partition that has not failed yet. It does not wait for new leaders.
func (s *scan) list(ctx context.Context, partitions []int32, timestamp int64) map[int32]int64 {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	leaders, found := map[inspect.PartitionID]int32{}, map[int32]int64{}
	for _, p := range partitions {
		if _, failed := s.page.Failed[p]; !failed {
			leaders[inspect.PartitionID{Topic: s.topic.Name, Partition: p}] = s.topic.leaders[p]
		}
	}
	for id, o := range s.topic.Admin.OffsetsAt(ctx, leaders, timestamp) {
		if found[id.Partition] = o.Offset; errors.Is(o.Err, kerr.LeaderNotAvailable) {
			s.page.Failed[id.Partition] = "there is no leader"
		} else if o.Err != nil {
			s.page.Failed[id.Partition] = o.Err.Error()
		}
	}
	return found
}

func (s *scan) result() *Page {
	next := Cursor{}
	for p := range s.page.Failed {
		if offset, ok := s.Cursor[p]; ok {
			next[p] = offset // a later page may succeed
		}
	}
	for _, l := range s.lanes {
		if s.page.Unread += l.To - l.From; s.From != nil {
			next[l.Partition] = l.From
		} else if l.From < l.To {
			next[l.Partition] = l.To
		}
	}
	if s.page.Unread > 0 || len(s.page.Failed) > 0 && s.Cursor != nil && len(next) > 0 {
		s.page.Next = next
	}
	for _, c := range s.best {
		s.page.Records = append(s.page.Records, c.Excerpt)
	}
	return s.page
}
