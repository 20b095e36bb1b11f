package transactions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// copyBatchMax lets the copiers catch up after an outage.
	copyBatchMax = 500
	// groupSession is the lowest that brokers accept by default.
	groupSession = 6 * time.Second
	// membershipMean is the average time after which a copier leaves and joins again, so that partitions move.
	membershipMean = 10 * time.Second
)

// errRebalanced is returned when the group has refused offsets, because their generation is over.
var errRebalanced = errors.New("the group has a new generation")

// copier copies the plain topic exactly once, as a member of a consumer group (KIP-447).
type copier struct{ *producer }

func (w *Workload) copyGroup() string { return w.options.Name + "-copiers" }

func (c copier) run(ctx context.Context) {
	defer c.close()
	for ctx.Err() == nil {
		c.consume(ctx)
	}
}

// consume copies until the outcome of a commit is unknown. The next member then starts at the group's offsets.
func (c copier) consume(ctx context.Context) {
	// An eager rebalance drops what was fetched, and starts again at the group's offsets.
	consumer := c.newClient(
		kgo.ConsumerGroup(c.copyGroup()), kgo.ConsumeTopics(c.nameOf(Plain)), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.Balancers(kgo.RoundRobinBalancer()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(groupSession), kgo.RebalanceTimeout(groupSession),
		kgo.HeartbeatInterval(groupSession/20), kgo.FetchMaxWait(fetchWait),
	)
	defer consumer.CloseAllowingRebalance()
	membership, cancel := context.WithTimeout(ctx, time.Duration(c.random.Int64N(int64(2*membershipMean))))
	defer cancel()
	var over member
	for membership.Err() == nil {
		input := consumer.PollRecords(membership, copyBatchMax).Records()
		m := member{group: c.copyGroup()}
		m.id, m.generation = consumer.GroupMetadata()
		consumer.AllowRebalance() // from here on, only the coordinator can stop a member that has lost its partitions
		if len(input) == 0 || m == over {
			continue
		}
		if err := c.copyOnce(ctx, m, input); errors.Is(err, errRebalanced) {
			over = m
		} else if err != nil {
			return
		}
	}
}

// copyOnce repeats a transaction until it was not aborted.
func (c copier) copyOnce(ctx context.Context, m member, input []*kgo.Record) error {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, longPatience)
		outcome, err := c.transact(attempt, m, input)
		c.count(fmt.Sprint("copy ", c.version, " ", outcome))
		if err != nil {
			c.countError(err)
			c.recover(attempt)
			c.rest(ctx, backoff)
		}
		cancel()
		switch {
		case outcome != Aborted:
			return err
		case errors.Is(err, kerr.IllegalGeneration), errors.Is(err, kerr.UnknownMemberID):
			return errRebalanced
		}
	}
	return ctx.Err()
}

func (c copier) transact(ctx context.Context, m member, input []*kgo.Record) (Outcome, error) {
	if err := c.begin(ctx); err != nil {
		return Aborted, err
	}
	output, next := make([]*kgo.Record, len(input)), map[int32]int64{}
	for i, r := range input {
		output[i], next[r.Partition] = &kgo.Record{Topic: c.nameOf(Copy), Partition: r.Partition, Value: r.Value}, r.Offset+1
	}
	if _, err := c.produce(ctx, output); err != nil {
		return Aborted, err
	}
	c.linger(ctx)
	if err := c.addOffsets(ctx, m, next); err != nil {
		return Aborted, err
	}
	c.linger(ctx)
	if c.oneIn(4) {
		return Aborted, c.client.EndTransaction(ctx, kgo.TryAbort)
	}
	if err := c.client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return Unknown, err
	}
	return Committed, nil
}
