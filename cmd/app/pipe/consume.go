package pipe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// idleAfter is how long a consumer waits for records before it checks whether any are left. It also limits a fetch,
	// because a partition that changes its leader must wait for the running fetch from that broker.
	idleAfter = 250 * time.Millisecond
	// quietCheckTimeout is short, because no records are written during the check.
	quietCheckTimeout = 2 * time.Second
	// fetchBytesMax limits the response of one broker.
	fetchBytesMax = 8 << 20
)

// ConsumeOptions configures Consume.
type ConsumeOptions struct {
	// Partitions is empty for all partitions, and with a Group.
	Partitions []int32
	// From applies to the partitions without a committed offset. Until is excluded, and is ignored with Follow.
	From, Until records.Position
	// Follow waits for new records.
	Follow bool
	// Limit, if positive, is the number of records after which Consume returns.
	Limit int64
	// Key, if not nil, selects the records with this key.
	Key       []byte
	Isolation records.Isolation
	// Group, if not empty, is the consumer group to join.
	Group string
	// Patience limits each wait for the cluster, except the wait for new records with Follow.
	Patience time.Duration
	// Warn reports a problem that does not end the run.
	Warn func(string)
}

// consumer is one run of Consume.
type consumer struct {
	ConsumeOptions
	topic   *records.Topic
	sink    *Sink
	kafka   *kgo.Client
	cursors *cursors
	written int64
	// warned is set after the warning about a record that cannot be decoded.
	warned bool
}

// Consume writes records to a sink. Without Follow it ends at the offsets at which the partitions ended when it
// began. With a group it commits offsets after the sink's stream has accepted their records. It returns nil if the
// reader of the stream has closed it, and ctx's error if ctx ends first.
func Consume(ctx context.Context, topic *records.Topic, sink *Sink, options ConsumeOptions) error {
	c := &consumer{ConsumeOptions: options, topic: topic, sink: sink}
	spans, err := c.plan(ctx)
	if err != nil {
		return err
	}
	c.cursors = newCursors(topic.Name, spans, c.Follow)
	if c.kafka, err = topic.Admin.Dial(c.clientOptions()...); err != nil {
		return err
	}
	defer c.kafka.CloseAllowingRebalance()
	for progress := time.Now(); !c.full() && !c.cursors.finished(); {
		moved, err := c.step(ctx)
		switch {
		case errors.Is(err, syscall.EPIPE):
			return nil
		case ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)):
			return ctx.Err()
		case err != nil:
			return err
		case moved:
			progress = time.Now()
		case time.Since(progress) < c.Patience:
		case !c.Follow:
			return c.stalled()
		default:
			if err := c.checkQuiet(ctx); err != nil {
				return err
			}
			progress = time.Now()
		}
	}
	return nil
}

// plan returns the offsets to read.
func (c *consumer) plan(ctx context.Context) ([]records.Span, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	partitions, err := c.topic.Select(c.Partitions)
	if err != nil {
		return nil, err
	}
	committed, err := c.committed(ctx) // before the extents, because other members advance
	if err != nil {
		return nil, err
	}
	extents, err := c.topic.Extents(ctx, partitions, records.ReadUncommitted)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.topic.CheckOffset(extents, c.From), c.checkCommitted(extents, committed)); err != nil {
		return nil, err
	}
	visible := extents
	if c.Isolation == records.ReadCommitted {
		if visible, err = c.topic.Extents(ctx, partitions, records.ReadCommitted); err != nil {
			return nil, err
		}
	}
	origin := extents
	if c.From.Kind == records.BeforeEnd {
		origin = visible
	}
	from, err := c.topic.Locate(ctx, origin, c.From)
	if err != nil {
		return nil, err
	}
	until, err := c.topic.Locate(ctx, extents, c.Until)
	if err != nil {
		return nil, err
	}
	spans := make([]records.Span, len(partitions))
	for i, v := range visible {
		spans[i] = records.Span{Partition: v.Partition, From: from[i], To: min(until[i], v.To)}
		if until[i] > v.To && !c.Follow {
			c.Warn(fmt.Sprintf("%s is read only up to offset %d, where an open transaction begins; pass --isolation read_uncommitted or --follow for the rest",
				c.topic.PartitionName(v.Partition), v.To))
		}
	}
	return spans, nil
}

// committed returns the offsets of the group, if there is one.
func (c *consumer) committed(ctx context.Context) (map[int32]kadm.OffsetResponse, error) {
	if c.Group == "" {
		return nil, nil
	}
	offsets, err := c.topic.Admin.FetchOffsets(ctx, c.Group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	return offsets[c.topic.Name], records.Failure("group "+c.Group, err)
}

// checkCommitted refuses an offset beyond the end. The group would miss the records that are written up to it.
func (c *consumer) checkCommitted(extents []records.Span, committed map[int32]kadm.OffsetResponse) error {
	for _, e := range extents {
		if at := committed[e.Partition].At; at > e.To {
			return exit.Failed("choose where it continues with `skiff group reset`",
				"group %s has committed offset %d, but %s ends at %d",
				c.Group, at, c.topic.PartitionName(e.Partition), e.To)
		}
	}
	return nil
}

func (c *consumer) clientOptions() []kgo.Opt {
	isolation := kgo.ReadUncommitted()
	if c.Isolation == records.ReadCommitted {
		isolation = kgo.ReadCommitted()
	}
	options := clientOptions(kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(idleAfter), kgo.FetchMaxBytes(fetchBytesMax),
		kgo.MaxDecompressBatchBytes(frameBytesMax), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if c.Group == "" {
		return append(options, c.cursors.assignAll())
	}
	return append(options, kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.topic.Name),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		// The other members may be any client.
		kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.AdjustFetchOffsetsFn(c.cursors.resume), kgo.OnPartitionsAssigned(c.cursors.assigned),
		kgo.OnPartitionsRevoked(c.cursors.revoked), kgo.OnPartitionsLost(c.cursors.revoked))
}

func (c *consumer) full() bool { return c.Limit > 0 && c.written >= c.Limit }

// step writes and commits the records of one poll. It reports whether a partition has advanced.
func (c *consumer) step(ctx context.Context) (moved bool, err error) {
	poll, cancel := context.WithTimeout(ctx, idleAfter)
	defer cancel()
	fetches := c.kafka.PollFetches(poll)
	defer c.kafka.AllowRebalance()
	reached := map[int32]int64{}
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if err == nil && len(p.Records) > 0 {
			err = c.write(ctx, p, reached)
		}
	})
	if err := c.sink.out.Flush(); err != nil { // also returns the error of an earlier write
		return false, exit.Failed("", "write the output: %w", err)
	}
	if err != nil {
		return false, err
	}
	failed := c.check(fetches)
	if failed == nil && len(reached) == 0 && !c.Follow && ctx.Err() == nil {
		failed = c.skipHidden(ctx, reached)
	}
	c.kafka.PauseFetchPartitions(map[string][]int32{c.topic.Name: c.cursors.advance(reached)})
	if err := c.commit(ctx, reached); err != nil {
		return false, err
	}
	return len(reached) > 0, failed
}

// write writes the records of a partition, and notes the offset after the last one in reached.
func (c *consumer) write(ctx context.Context, p kgo.FetchTopicPartition, reached map[int32]int64) error {
	span := c.cursors.span(p.Partition)
	next := span.From
	c.warnDeleted(span, min(p.LogStartOffset, p.Records[0].Offset))
	for _, r := range p.Records {
		if c.full() {
			break
		}
		if r.Offset >= span.To {
			next = max(next, span.To)
			break
		}
		if next = r.Offset + 1; r.Attrs.IsControl() || c.Key != nil && (r.Key == nil || !bytes.Equal(r.Key, c.Key)) {
			continue
		}
		if err := c.sink.write(ctx, r); err != nil {
			return err
		}
		if c.written++; c.sink.undecoded != nil && !c.warned {
			c.warned = true
			c.Warn(fmt.Sprint("records that cannot be decoded are printed as they are; the first is in ", c.sink.undecoded))
		}
	}
	if next != span.From {
		reached[p.Partition] = next
	}
	return nil
}

// warnDeleted reports the offsets of a span that lie before the start of the partition. franz-go skips them silently.
func (c *consumer) warnDeleted(s records.Span, start int64) {
	if end := min(start, s.To); end > s.From {
		c.Warn(fmt.Sprintf("offsets %d to %d of %s were deleted before they were read",
			s.From, end-1, c.topic.PartitionName(s.Partition)))
	}
}

// check returns the first error of a poll that franz-go does not recover from.
func (c *consumer) check(fetches kgo.Fetches) error {
	for _, f := range fetches.Errors() {
		_, lost := errors.AsType[*kgo.ErrDataLoss](f.Err)
		session, ofGroup := errors.AsType[*kgo.ErrGroupSession](f.Err)
		switch {
		case errors.Is(f.Err, context.DeadlineExceeded), errors.Is(f.Err, context.Canceled):
		case lost, ofGroup && canRejoin(session.Err):
			c.Warn(f.Err.Error())
		case ofGroup:
			return records.Failure("group "+c.Group, session.Err)
		case f.Partition < 0:
			return records.Failure("topic "+c.topic.Name, f.Err)
		default:
			return records.Failure(c.topic.PartitionName(f.Partition), f.Err)
		}
	}
	return nil
}

// skipHidden advances the partitions whose next offsets have no records. franz-go passes aborted records and compacted
// offsets silently, so a consumer would wait forever at a partition that ends with them.
func (c *consumer) skipHidden(ctx context.Context, reached map[int32]int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	for _, s := range c.cursors.unfinished() {
		next, err := c.topic.SkipHidden(ctx, s, c.Isolation)
		if err != nil || next < s.To {
			return err // the consumer has records to fetch; the other partitions get their turn later
		}
		extents, err := c.topic.Extents(ctx, []int32{s.Partition}, records.ReadUncommitted)
		if err != nil {
			return err
		}
		c.warnDeleted(s, extents[0].From)
		reached[s.Partition] = next
	}
	return nil
}

// checkQuiet finds out why a follower gets no records, because franz-go retries silently. An outage is only a warning.
func (c *consumer) checkQuiet(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, quietCheckTimeout)
	defer cancel()
	var partitions []int32
	for _, s := range c.cursors.unfinished() {
		if s.Partition < c.topic.Partitions() {
			partitions = append(partitions, s.Partition)
		}
	}
	_, err := c.topic.Extents(limited, partitions, c.Isolation)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return err
	}
	if err != nil && ctx.Err() == nil {
		c.Warn(fmt.Sprint("still waiting for ", err))
	}
	return nil
}

func (c *consumer) stalled() error {
	if waiting := c.cursors.unfinished(); len(waiting) > 0 {
		return records.Failure(c.topic.PartitionName(waiting[0].Partition),
			fmt.Errorf("no record has arrived for %v", c.Patience))
	}
	return exit.Failed("`skiff group describe GROUP` shows its state; --timeout sets the wait",
		"group %s has not assigned partitions within %v", c.Group, c.Patience)
}

// commit commits the offsets for the group, if there is one.
// It continues after ctx has ended, because the records are already written.
func (c *consumer) commit(ctx context.Context, reached map[int32]int64) error {
	if c.Group == "" || len(reached) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Patience)
	defer cancel()
	var last []*kgo.Record
	for p, next := range reached {
		last = append(last, &kgo.Record{Topic: c.topic.Name, Partition: p, Offset: next - 1, LeaderEpoch: -1})
	}
	err := c.kafka.CommitRecords(ctx, last...)
	if isRebalance(err) {
		c.Warn("group " + c.Group + " has rebalanced before a commit, so it will read some records again")
		return nil
	}
	return records.Failure("commit the offsets of group "+c.Group, err)
}

func isRebalance(err error) bool {
	return errors.Is(err, kerr.RebalanceInProgress) ||
		errors.Is(err, kerr.IllegalGeneration) || errors.Is(err, kerr.UnknownMemberID)
}

// canRejoin reports whether a member can join its group again after an error.
func canRejoin(err error) bool {
	refused, ok := errors.AsType[*kerr.Error](err)
	return !ok || refused.Retriable || isRebalance(err)
}
