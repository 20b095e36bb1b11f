package transactions

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// fetchBytes is small, so that many fetches begin and end inside a transaction.
	fetchBytes = 2 << 10
	fetchWait  = 500 * time.Millisecond
	// A rereader starts rereadOffsets before the end, where compaction is at work, and reads for rereadTime.
	rereadOffsets = 500
	rereadTime    = 3 * time.Second
)

// reader is a franz-go consumer with read_committed.
type reader struct {
	// mu guards view.
	mu   sync.Mutex
	view View
}

// newReader returns a reader that has passed nothing.
func newReader(name string) *reader {
	return &reader{view: View{Name: name, Spans: map[Partition]Span{}}}
}

// follow reads both topics of the writers until ctx is done.
func (w *Workload) follow(ctx context.Context, r *reader, from kgo.Offset) {
	client := w.newClient(
		kgo.ConsumeTopics(w.nameOf(Plain), w.nameOf(Compacted)),
		kgo.ConsumeResetOffset(from), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxPartitionBytes(fetchBytes), kgo.FetchMaxWait(fetchWait), w.rack(),
	)
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { w.countError(err) })
		fetches.EachRecord(func(record *kgo.Record) { r.add(w.readOf(record)) })
	}
}

// rack puts the next reader into the next rack.
func (w *Workload) rack() kgo.Opt {
	racks := w.options.Racks
	if len(racks) == 0 {
		return kgo.Rack("")
	}
	return kgo.Rack(racks[w.readers.Add(1)%uint64(len(racks))])
}

// reread starts one short-lived reader after the other, and returns their views.
func (w *Workload) reread(ctx context.Context) (views []*View) {
	for ctx.Err() == nil {
		r := newReader(fmt.Sprint("rereader ", len(views)))
		life, cancel := context.WithTimeout(ctx, rereadTime)
		w.follow(life, r, kgo.NewOffset().AtEnd().Relative(-rereadOffsets))
		cancel()
		views = append(views, &r.view)
	}
	return views
}

func (w *Workload) readOf(r *kgo.Record) Read {
	id, _ := records.DecodeValue(r.Value) // Check reports the zero id of a corrupt value
	topic := Topic(strings.TrimPrefix(r.Topic, w.nameOf("")))
	return Read{ID: id, Place: Place{Partition{topic, r.Partition}, r.Offset}, At: w.clock.Add(1)}
}

func (r *reader) add(read Read) {
	r.mu.Lock()
	defer r.mu.Unlock()
	span, ok := r.view.Spans[read.Partition]
	if !ok {
		span.From = read.Offset
	}
	span.To = read.Offset + 1
	r.view.Reads, r.view.Spans[read.Partition] = append(r.view.Reads, read), span
}

// expect makes it the reader's duty to read partitions from their start up to the given offsets. It returns an error
// while the reader is behind.
func (r *reader) expect(ends map[Partition]int64) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, end := range ends {
		span := Span{To: r.view.Spans[p].To, End: end}
		if r.view.Spans[p] = span; span.To < end {
			err = fmt.Errorf("%s is at offset %d of %d in %v", r.view.Name, span.To, end, p)
		}
	}
	return err
}
