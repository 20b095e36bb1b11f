package committed

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// ErrNotStable is returned when a side does not show an offset yet: a transaction is open, or its leader is new.
var ErrNotStable = errors.New("the offset is not readable yet")

// Side is one copy of a partition.
type Side struct {
	// Read fetches with read_committed. The caller changes the batches, and uses them until its next call.
	Read func(ctx context.Context, offset int64) (Fetched, error)
	// Start is the log start offset.
	Start int64
}

// Options says what a comparison covers.
type Options struct {
	// From and To are the first offset and the one after the last. Offsets below the start of either side do not count.
	From, To int64
	// Compacted allows either side to lack records.
	Compacted bool
	// Markers also compares the markers of transactions.
	Markers bool
	// PlainBytesMax limits the size to which a batch is decompressed.
	PlainBytesMax int
}

// Difference is the kind of the first difference between two sides.
type Difference int8

// The values of Difference.
const (
	None Difference = iota
	// Changed: both have a record at the offset, but the key, the value, the headers or the timestamp differ.
	Changed
	// OnlyInFirst and OnlyInSecond: the other side has no record at the offset.
	OnlyInFirst
	OnlyInSecond
)

// Result is the outcome of a comparison.
type Result struct {
	// Equal counts the equal records before the first difference, which is at Offset.
	Equal      int64
	Difference Difference
	Offset     int64
}

// Compare reads both sides up to their first difference. It decompresses only batches that differ in their bytes,
// which compaction causes.
func Compare(ctx context.Context, first, second Side, o Options) (r Result, err error) {
	o.From = max(o.From, first.Start, second.Start)
	a, b := &cursor{side: first, o: o, next: o.From}, &cursor{side: second, o: o, next: o.From}
	for r.Difference == None {
		if err := errors.Join(a.fill(ctx), b.fill(ctx)); err != nil {
			return r, err
		}
		if len(a.records)+len(b.records) == 0 {
			if len(a.batches)+len(b.batches) == 0 {
				break
			}
			if n, same := skipSame(a, b); same {
				r.Equal += n
				continue
			}
		}
		if err := errors.Join(a.decode(), b.decode()); err != nil {
			return r, err
		}
		if a.settled() && b.settled() {
			r.step(a, b)
		}
	}
	return r, nil
}

// CompareTail compares the last records before o.To. It looks further back until it finds an equal record, because
// compaction or an aborted transaction may have left none at the end.
func CompareTail(ctx context.Context, first, second Side, o Options) (r Result, err error) {
	for n := int64(2); n <= 1024; n *= 8 {
		o.From = o.To - n
		r, err = Compare(ctx, first, second, o)
		if err != nil || r.Difference != None || r.Equal > 0 || o.From <= max(first.Start, second.Start) {
			break
		}
	}
	return r, err
}

// step compares the next record of both sides, and consumes the one with the lower offset.
func (r *Result) step(a, b *cursor) {
	lone, kind := a, OnlyInFirst
	switch {
	case len(a.records)+len(b.records) == 0:
		return
	case len(a.records) == 0 || len(b.records) > 0 && b.records[0].offset < a.records[0].offset:
		lone, kind = b, OnlyInSecond
	case len(b.records) == 0 || a.records[0].offset < b.records[0].offset:
	case a.records[0] != b.records[0]:
		r.Difference, r.Offset = Changed, a.records[0].offset
		return
	default:
		r.Equal, a.records, b.records = r.Equal+1, a.records[1:], b.records[1:]
		return
	}
	if !a.o.Compacted {
		r.Difference, r.Offset = kind, lone.records[0].offset
	}
	lone.records = lone.records[1:]
}

// skipSame consumes the next batch of both sides if it is the same, and returns the number of its records.
func skipSame(a, b *cursor) (records int64, same bool) {
	if len(a.batches) == 0 || len(b.batches) == 0 {
		return 0, false
	}
	h, first := a.head()
	other, second := b.head()
	if h.BaseOffset != other.BaseOffset ||
		!bytes.Equal(first[recordbatch.ChecksumStart:], second[recordbatch.ChecksumStart:]) {
		return 0, false
	}
	a.batches, b.batches = a.batches[len(first):], b.batches[len(second):]
	if h.BaseOffset >= a.o.To || h.IsControl() && !a.o.Markers {
		return 0, true
	}
	return min(int64(h.RecordCount), min(h.NextOffset(), a.o.To)-max(h.BaseOffset, a.o.From)), true
}

// Records calls visit for each committed record of a side in the range of o. Its slices are valid during the call.
func Records(ctx context.Context, side Side, o Options, visit func(recordbatch.Record)) error {
	o.From = max(o.From, side.Start)
	for c := (&cursor{side: side, o: o, next: o.From}); ; {
		if err := c.fill(ctx); err != nil || len(c.batches) == 0 {
			return err
		}
		if err := c.visit(func(_ recordbatch.Header, r recordbatch.Record) { visit(r) }); err != nil {
			return err
		}
	}
}

// cursor is a position in one side.
type cursor struct {
	side Side
	o    Options
	// records are the rest of the last decoded batch. batches follow them, and next is the offset after those.
	records []digest
	batches []byte
	next    int64
}

// digest stands for a record.
type digest struct {
	offset int64
	sum    uint64
}

// seed differs in each process, so that a source cannot prepare two records with the same sum.
var seed = maphash.MakeSeed()

// settled reports whether the cursor has decoded its next record, or has none left.
func (c *cursor) settled() bool { return len(c.records) > 0 || len(c.batches) == 0 && c.next >= c.o.To }

// fill reads until the cursor has a batch, or is at the end.
func (c *cursor) fill(ctx context.Context) error {
	for len(c.batches) == 0 && len(c.records) == 0 && c.next < c.o.To {
		f, err := c.side.Read(ctx, c.next)
		if err != nil {
			return err
		}
		p, err := Prepare(f, c.next)
		if p.Next == c.next && err != nil {
			return err
		} else if p.Next == c.next {
			return fmt.Errorf("%w: offset %d, with the last stable offset at %d", ErrNotStable, c.next, f.Stable)
		}
		c.batches, c.next = p.Batches, p.Next
	}
	return nil
}

func (c *cursor) head() (recordbatch.Header, []byte) {
	h, _ := recordbatch.Parse(c.batches) // Prepare has verified it
	return h, c.batches[:h.Size()]
}

// visit consumes the next batch.
func (c *cursor) visit(visit func(recordbatch.Header, recordbatch.Record)) error {
	h, batch := c.head()
	if c.batches = c.batches[len(batch):]; h.BaseOffset >= c.o.To || h.IsControl() && !c.o.Markers {
		return nil
	}
	err := recordbatch.Iterate(batch, c.o.PlainBytesMax, func(r recordbatch.Record) bool {
		if r.Offset >= c.o.From && r.Offset < c.o.To {
			visit(h, r)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("%w at offset %d: %w", ErrBadBatch, h.BaseOffset, err)
	}
	return nil
}

// decode turns the next batch into records, unless some are left.
func (c *cursor) decode() error {
	if len(c.records) > 0 || len(c.batches) == 0 {
		return nil
	}
	var sum maphash.Hash
	sum.SetSeed(seed)
	var buf [8]byte
	number := func(n int64) { _, _ = sum.Write(binary.BigEndian.AppendUint64(buf[:0], uint64(n))) } // it never fails
	field := func(b []byte) {
		if number(int64(len(b))); b == nil {
			number(-1)
		}
		_, _ = sum.Write(b)
	}
	return c.visit(func(h recordbatch.Header, r recordbatch.Record) {
		sum.Reset()
		number(int64(h.Attributes & recordbatch.AttrControl))
		number(r.TimestampMs)
		field(r.Key)
		field(r.Value)
		for _, header := range r.Headers {
			field(header.Key)
			field(header.Value)
		}
		c.records = append(c.records, digest{r.Offset, sum.Sum64()})
	})
}
