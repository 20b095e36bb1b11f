package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

const (
	// fetchBytesMin and fetchBytesMax limit the size of a fetch. A broker exceeds it to return one whole record batch.
	fetchBytesMin, fetchBytesMax = 16 << 10, 1 << 20
	// fetchWaitMs lets a broker that is short of memory wait for some.
	fetchWaitMs = 500
	// BatchBytesMax limits a record batch, both as stored and decompressed. It fits a record of 10 MiB.
	BatchBytesMax = 12 << 20
)

// errBatchTooLarge is returned for a record batch above BatchBytesMax.
var errBatchTooLarge = fmt.Errorf("the record batch has more than %d MiB", BatchBytesMax>>20)

// errNoBatch is returned when a fetch below the end of a partition has no record batch. The log has no gaps (I16), so
// the cause is a quota, a lack of memory or a new leader, and a retry helps.
var errNoBatch = errors.New("the leader returned no records; a quota may limit this user")

// fetcher reads record batches with plain Fetch requests. Unlike a kgo consumer, it shows how far the offsets without
// records reach, and it holds only one response at a time.
type fetcher struct {
	topic     *Topic
	kafka     *kgo.Client
	isolation Isolation
	// bytes is the size of a fetch.
	bytes int32
	// patience, if positive, limits a fetch with its retries.
	patience time.Duration
}

// batches calls visit for each record batch of a span that has visible records, until visit returns false. The first
// and the last batch can reach beyond the span. It returns the offset from which the span is still unread.
func (f fetcher) batches(ctx context.Context, s Span, visit func(recordbatch.Header, []byte) bool) (next int64, _ error) {
	for s.From < s.To {
		resp, err := f.fetch(ctx, s.Partition, s.From)
		if errors.Is(err, kerr.OffsetOutOfRange) { // retention may have deleted the records meanwhile
			starts, listErr := f.topic.offsets(ctx, []int32{s.Partition}, inspect.OffsetStart)
			if listErr == nil && starts[s.Partition] > s.From {
				s.From = starts[s.Partition]
				continue
			}
		}
		if err != nil {
			return s.From, Failure(f.topic.PartitionName(s.Partition), err)
		}
		aborts := committed.NewAborts(resp.AbortedTransactions)
		for batch, err := range recordbatch.Split(resp.RecordBatches) {
			h, parseErr := recordbatch.Parse(batch)
			if err := cmp.Or(err, parseErr); err != nil {
				return s.From, Failure(fmt.Sprintf("%s at offset %d", f.topic.PartitionName(s.Partition), s.From), err)
			}
			if h.BaseOffset >= s.To {
				return s.To, nil
			}
			if !aborts.Hides(h, batch) && h.RecordCount > 0 && h.LastOffset() >= s.From && !visit(h, batch) {
				return max(s.From, h.BaseOffset), nil
			}
			s.From = max(s.From, h.NextOffset())
		}
	}
	return s.To, nil
}

// fetch returns at least one whole record batch at an offset.
func (f fetcher) fetch(ctx context.Context, partition int32, offset int64) (found kmsg.FetchResponseTopicPartition, _ error) {
	if f.patience > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, f.patience)
		defer cancel()
	}
	err := f.topic.retry(ctx, func() error {
		leader := f.topic.leaders[partition]
		if leader < 0 {
			return kerr.LeaderNotAvailable
		}
		req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = partition, offset, f.bytes
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel = fetchWaitMs, 1, f.bytes, int8(f.isolation)
		req.Topics = []kmsg.FetchRequestTopic{{Topic: f.topic.Name, TopicID: f.topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		resp, err := req.RequestWith(ctx, f.kafka.Broker(int(leader)))
		if err != nil && strings.Contains(err.Error(), "invalid large response size") { // franz-go exports no error for it
			return errBatchTooLarge
		}
		if err != nil {
			return fmt.Errorf("broker %d: %w", leader, err)
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errNoBatch)
		}
		found = resp.Topics[0].Partitions[0]
		if h, err := recordbatch.Parse(found.RecordBatches); err != nil ||
			h.Size() > int64(len(found.RecordBatches)) || h.LastOffset() < offset {
			return cmp.Or(kerr.ErrorForCode(found.ErrorCode), errNoBatch)
		}
		return nil
	})
	return found, err
}

// iterate calls visit for each record of a batch, under the rules of [recordbatch.Iterate].
func iterate(batch []byte, visit func(recordbatch.Record) bool) error {
	if _, err := recordbatch.Validate(batch, recordbatch.Limits{}); errors.Is(err, recordbatch.ErrCorrupt) {
		return err // its other rules are for producers
	}
	err := recordbatch.Iterate(batch, BatchBytesMax, visit)
	if errors.Is(err, recordbatch.ErrExpansion) {
		return fmt.Errorf("%w when decompressed", errBatchTooLarge)
	}
	return err
}

// SkipHidden returns the start of the first record batch that a consumer gets records from in a span. It returns the
// end of the span if that holds only transaction markers, aborted records and offsets that compaction has removed.
func (t *Topic) SkipHidden(ctx context.Context, s Span, isolation Isolation) (int64, error) {
	f := fetcher{topic: t, kafka: t.Admin.Kafka, isolation: isolation, bytes: fetchBytesMax}
	next, err := f.batches(ctx, s, func(_ recordbatch.Header, batch []byte) bool {
		found := false
		err := iterate(batch, func(r recordbatch.Record) bool {
			found = r.Offset >= s.From && r.Offset < s.To
			return !found
		})
		return !found && err == nil // the consumer reads, or reports, a batch that cannot be decoded here
	})
	if errors.Is(err, errBatchTooLarge) {
		return next, nil
	}
	return next, err
}
