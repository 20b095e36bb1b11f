// Package records reads the records of a topic. It joins no group, commits no offset and creates no topic. It needs
// only Read on the topic. An error that has a next step is an [exit.Error].
package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// retryPause is the time between two attempts while a partition changes its leader.
const retryPause = 100 * time.Millisecond

// Topic is an existing topic. It is valid as long as its Admin, and is not safe for concurrent use.
type Topic struct {
	Name  string
	Admin *inspect.Admin
	ID    [16]byte
	// leaders has the leader of each partition, or -1.
	leaders []int32
}

// Open looks up a topic.
func Open(ctx context.Context, admin *inspect.Admin, name string) (*Topic, error) {
	t := &Topic{Name: name, Admin: admin}
	err := t.refresh(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) { // this broker may not have the newest metadata yet
		err = admin.ReadCurrent(ctx, func() error { return t.refresh(ctx) })
	}
	switch _, refused := errors.AsType[*kerr.Error](err); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return nil, as(err, exit.Failed("`skiff topic list` shows the existing topics, and `skiff topic create NAME` creates one", "topic %s does not exist", name))
	case refused:
		return nil, Failure("topic "+name, err)
	}
	return t, err
}

// refresh reads the leaders again.
func (t *Topic) refresh(ctx context.Context) error {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &t.Name}}, false
	resp, err := req.RequestWith(ctx, t.Admin.Kafka)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return fmt.Errorf("the Metadata response has %d topics, want 1", len(resp.Topics))
	}
	found := resp.Topics[0]
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return err
	}
	if t.leaders == nil {
		t.ID, t.leaders = found.TopicID, make([]int32, len(found.Partitions))
	}
	if found.TopicID != t.ID {
		return kerr.UnknownTopicOrPartition // the name belongs to a new topic
	}
	for _, p := range found.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(t.leaders) {
			t.leaders[p.Partition] = p.Leader
		}
	}
	return nil
}

// Partitions returns the number of partitions that the topic had when it was opened.
func (t *Topic) Partitions() int32 { return int32(len(t.leaders)) }

// Select returns the named partitions in order, or all partitions if none is named.
func (t *Topic) Select(named []int32) ([]int32, error) {
	selected := slices.Compact(slices.Sorted(slices.Values(named)))
	for _, p := range selected {
		if p < 0 || p >= t.Partitions() {
			fix := fmt.Sprintf("choose a partition from 0 to %d", t.Partitions()-1)
			return nil, as(kerr.UnknownTopicOrPartition, exit.Failed(fix, "topic %s has no partition %d", t.Name, p))
		}
	}
	if len(named) == 0 {
		for p := range t.Partitions() {
			selected = append(selected, p)
		}
	}
	return selected, nil
}

// Config returns the value of a topic config, or "" if it cannot be read.
// Producers and consumers do not need that right.
func (t *Topic) Config(ctx context.Context, key string) string {
	described, err := t.Admin.DescribeTopicConfigs(ctx, t.Name)
	if err != nil || len(described) != 1 {
		return ""
	}
	if i := slices.IndexFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == key }); i >= 0 {
		return described[0].Configs[i].MaybeValue()
	}
	return ""
}

// retry calls attempt until it succeeds, a retry cannot help, or ctx ends. It returns the last real error.
func (t *Topic) retry(ctx context.Context, attempt func() error) error {
	var last error
	for {
		err := attempt()
		refused, ok := errors.AsType[*kerr.Error](err)
		if err == nil || ok && !refused.Retriable || errors.Is(err, errBatchTooLarge) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !sleep.For(ctx, retryPause) {
			return last
		}
		if err := t.refresh(ctx); errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err // the topic was deleted; after any other error the next attempt uses the old leaders
		}
	}
}

// PartitionName returns for example "orders-3".
func (t *Topic) PartitionName(partition int32) string { return fmt.Sprintf("%s-%d", t.Name, partition) }

// Failure adds the subject and the next step to the error of a request to a broker.
func Failure(subject string, err error) error {
	if _, ok := errors.AsType[*exit.Error](err); ok || err == nil {
		return err
	}
	fix := advice.ForError(err)
	if fix == "" {
		fix = "`skiff doctor` shows which brokers and partitions are unavailable"
	}
	return as(err, exit.Failed(fix, "%s: %s", subject, advice.KafkaMessage(err, "")))
}

// as makes a failure wrap an error, without changing its text.
func as(wrapped error, failure *exit.Error) error {
	failure.Err = wrapped
	return failure
}

// ErrNoRecord is returned when an offset has no record.
var ErrNoRecord = errors.New("has no record")

// dialLimited returns a client that refuses a response above BatchBytesMax before it allocates the memory.
func (t *Topic) dialLimited() (*kgo.Client, error) {
	return t.Admin.Dial(kgo.BrokerMaxReadBytes(BatchBytesMax), kgo.FetchMaxBytes(fetchBytesMax))
}

// Lookup returns the record at an offset, and reports whether a consumer with ReadCommitted gets it.
func (t *Topic) Lookup(ctx context.Context, partition int32, offset int64, cut Cut) (found Excerpt, committed bool, _ error) {
	partitions, err := t.Select([]int32{partition})
	if err != nil {
		return found, false, err
	}
	kafka, err := t.dialLimited()
	if err != nil {
		return found, false, err
	}
	defer kafka.Close()
	var held Span
	for _, isolation := range []Isolation{ReadCommitted, ReadUncommitted} {
		extents, err := t.Extents(ctx, partitions, isolation)
		if err != nil {
			return found, false, err
		}
		if held = extents[0]; offset < held.From || offset >= held.To {
			continue
		}
		var unreadable error
		f := fetcher{topic: t, kafka: kafka, isolation: isolation, bytes: fetchBytesMin}
		_, err = f.batches(ctx, Span{partition, offset, offset + 1}, func(_ recordbatch.Header, batch []byte) bool {
			unreadable = iterate(batch, func(r recordbatch.Record) bool {
				if r.Offset == offset {
					found = cut.excerpt(t.Name, partition, r)
				}
				return r.Offset < offset
			})
			return false
		})
		if errors.Is(err, errBatchTooLarge) || unreadable != nil {
			return found, false, exit.Failed("try `skiff topic consume NAME --partition N --from OFFSET -n 1`",
				"%s at offset %d: %w", t.PartitionName(partition), offset, cmp.Or(unreadable, errBatchTooLarge))
		}
		if err != nil || found.Topic != "" {
			return found, isolation == ReadCommitted, err
		}
	}
	why := "that offset is a transaction marker, or compaction has removed its record"
	if offset < held.From || offset >= held.To {
		why = fmt.Sprintf("the partition starts at offset %d and ends at %d", held.From, held.To)
	}
	return found, false, exit.Failed(why, "%s %w at offset %d", t.PartitionName(partition), ErrNoRecord, offset)
}
