package records

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// windowGrowth limits how fast a window grows, because the next records may be much larger than the last.
const windowGrowth = 8

// scan is one call of Browse. A partition can be fetched only forwards, so the scan reads it in windows of offsets. The
// partitions take turns, and each stops when one of its records no longer fits the page.
type scan struct {
	Query
	topic *Topic
	kafka *kgo.Client
	began time.Time
	// read counts the fetched and the decompressed bytes.
	read  int64
	lanes []*lane
	// best has the records of the page so far, in order.
	best []candidate
	page *Page
}

// lane is one partition of a scan. Its Span is the offsets that are neither in best nor known not to match.
type lane struct {
	Span
	// window is the number of offsets to read next, and offsetBytes the size of one in the last window.
	window, offsetBytes int64
	// rank is that of the last record.
	rank    int64
	stopped bool
}

// candidate is a record that may be on the page.
type candidate struct {
	Excerpt
	lane *lane
	// covers is the record's offset, or the offsets of an unreadable batch.
	covers Span
	// rank orders the page. It is the timestamp, negated for the newest first. It never falls within a partition, although
	// timestamps can. So the records of a partition on a page are neighbours, and one offset says where to go on.
	rank int64
}

func (s *scan) backwards() bool { return s.From == nil }

// spent reports whether the scan has used a share of its bytes or its time.
func (s *scan) spent(share float64) bool {
	return float64(s.read) > share*float64(s.Bytes) || time.Since(s.began).Seconds() > share*s.Time.Seconds()
}

// run reads the lanes until the page is complete or a share of the budget is spent. It reads at least one window.
func (s *scan) run(ctx context.Context, lanes []*lane, share float64) error {
	for active := true; active; {
		active = false
		for _, l := range lanes {
			if l.stopped || l.From >= l.To {
				continue
			}
			active = true
			if err := s.step(ctx, l); errors.Is(err, kerr.TopicAuthorizationFailed) {
				return Failure("read topic "+s.topic.Name, kerr.TopicAuthorizationFailed)
			} else if err != nil {
				l.stopped, s.page.Failed[l.Partition] = true, strings.TrimPrefix(err.Error(),
					s.topic.PartitionName(l.Partition)+": ")
			}
			if ctx.Err() != nil || s.spent(share) {
				return nil
			}
		}
	}
	return nil
}

// step reads the next window of a lane.
func (s *scan) step(ctx context.Context, l *lane) error {
	w := &window{scan: s, lane: l, Span: l.Span}
	if s.backwards() {
		w.From = max(l.From, l.To-l.window)
	} else {
		w.To = min(l.To, l.From+l.window)
	}
	if err := w.fetch(ctx); err != nil {
		return err
	}
	if w.abandoned {
		l.window = 1
		return nil
	}
	if s.backwards() {
		l.To = w.From
		slices.Reverse(w.found)
	} else {
		l.From = w.To
	}
	offsets := w.To - w.From
	l.offsetBytes = max(1, w.bytes/offsets)
	l.window = max(1, min(min(offsets, math.MaxInt32)*windowGrowth, fetchBytesMax/l.offsetBytes))
	for _, c := range w.found {
		s.offer(c)
	}
	return nil
}

// offer adds a record to the page. The record that drops out stops its lane, and becomes unread again.
func (s *scan) offer(c candidate) {
	l := c.lane
	if c.rank = c.TimestampMs; s.backwards() {
		c.rank = -c.TimestampMs
	}
	if c.TimestampMs <= 0 || c.rank < l.rank { // a record without a time stays beside its neighbour
		c.rank = l.rank
	}
	l.rank = c.rank
	i, _ := slices.BinarySearchFunc(s.best, c, func(a, c candidate) int {
		return cmp.Or(cmp.Compare(a.rank, c.rank), cmp.Compare(a.Partition, c.Partition), -1) // after its equals
	})
	if s.best = slices.Insert(s.best, i, c); len(s.best) <= s.Limit {
		return
	}
	out := s.best[s.Limit]
	s.best, out.lane.stopped = s.best[:s.Limit], true
	if s.backwards() {
		out.lane.To = max(out.lane.To, out.covers.To)
	} else {
		out.lane.From = min(out.lane.From, out.covers.From)
	}
}

// window is the offsets of one step. It grows to the borders of the record batches that it touches.
type window struct {
	Span
	scan  *scan
	lane  *lane
	bytes int64
	// found has the matches in the order of their offsets. It keeps one more than a page, so that offer drops one and
	// thereby returns all the others to the lane.
	found []candidate
	// abandoned is set if the window was far larger than expected, and is incomplete.
	abandoned bool
}

func (w *window) fetch(ctx context.Context) error {
	s, asked := w.scan, w.Span
	f := fetcher{topic: s.topic, kafka: s.kafka, isolation: s.Isolation, patience: s.Time}
	f.bytes = int32(min(max(2*(w.To-w.From)*w.lane.offsetBytes, fetchBytesMin), fetchBytesMax))
	for asked.From < asked.To && !w.abandoned {
		next, err := f.batches(ctx, asked, w.visit)
		if !errors.Is(err, errBatchTooLarge) {
			return err
		}
		s.read += BatchBytesMax // the broker has read it
		w.add(w.unreadable(Span{w.Partition, next, next + 1}, 0, errBatchTooLarge))
		asked.From = next + 1
		w.abandoned = asked.From < asked.To && s.spent(2)
	}
	return nil
}

func (w *window) visit(h recordbatch.Header, batch []byte) bool {
	s := w.scan
	if w.abandoned = w.bytes > 0 && s.spent(2); w.abandoned {
		return false
	}
	covered := Span{w.Partition, max(h.BaseOffset, w.lane.From), min(h.NextOffset(), w.lane.To)}
	w.From, w.To = min(w.From, covered.From), max(w.To, covered.To)
	size, rest := int64(0), covered
	err := iterate(batch, func(r recordbatch.Record) bool {
		size += int64(len(r.Key) + len(r.Value) + recordFramingBytes*(1+len(r.Headers)))
		if r.Offset >= covered.From && r.Offset < covered.To &&
			s.matches(r.Key, r.Value) && (s.backwards() || len(w.found) <= s.Limit) {
			w.add(candidate{Excerpt: s.Cut.excerpt(s.topic.Name, w.Partition, r), covers: Span{w.Partition, r.Offset, r.Offset + 1}})
		}
		rest.From = max(rest.From, r.Offset+1)
		return true
	})
	if err != nil {
		size = BatchBytesMax
	}
	if err != nil && rest.From < rest.To {
		w.add(w.unreadable(rest, h.MaxTimestamp, err))
	}
	size = max(size, int64(len(batch)))
	w.bytes, s.read = w.bytes+size, s.read+size
	return true
}

// recordFramingBytes is about what a record or a header costs without its content.
const recordFramingBytes = 8

func (w *window) unreadable(covers Span, timestampMs int64, err error) candidate {
	r := Record{Topic: w.scan.topic.Name, Partition: w.Partition, Offset: covers.From, TimestampMs: timestampMs, Headers: []Header{}}
	return candidate{Excerpt: Excerpt{Record: r, Unreadable: err.Error()}, covers: covers}
}

func (w *window) add(c candidate) {
	c.lane = w.lane
	if len(w.found) <= w.scan.Limit {
		w.found = append(w.found, c)
	} else if w.scan.backwards() {
		w.found = append(w.found[1:], c)
	}
}
