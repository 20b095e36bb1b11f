package torture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// probeTimeout limits one round of the prober.
	probeTimeout = 3 * time.Second
	// confirmTimeout limits a round that confirms a failure. A machine that is only busy can exceed probeTimeout.
	confirmTimeout = 10 * time.Second
)

// probed lists the topics of the prober.
var probed = []topic{tortured, fragile}

// probe is what the prober has seen so far.
type probe struct {
	// err is the result of the last round, and ended is its end.
	err   error
	ended time.Time
	// since is the start of the first of the consecutive rounds that have all failed, or all succeeded.
	since time.Time
}

func (p probe) failedFor() time.Duration {
	if p.err == nil {
		return 0
	}
	return p.ended.Sub(p.since)
}

func longerFailure(a, b probe) probe {
	if b.failedFor() > a.failedFor() {
		return b
	}
	return a
}

// prober writes a record to every partition and reads it back, round after round.
type prober struct {
	// round gets a number that no other producer of the run has.
	round func(ctx context.Context, producer uint32) error

	// turn is held during a round, and guards rounds.
	turn   sync.Mutex
	rounds uint32
	// mu guards last.
	mu   sync.Mutex
	last probe
}

// run completes its last round, so that no write arrives during the final check of the records.
func (p *prober) run(ctx context.Context) {
	for ; ctx.Err() == nil; rest(ctx, 2*lull) {
		p.probe(context.WithoutCancel(ctx), probeTimeout)
	}
}

// probe runs one round, and returns the state after it.
func (p *prober) probe(ctx context.Context, timeout time.Duration) probe {
	p.turn.Lock()
	defer p.turn.Unlock()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p.rounds++
	began := time.Now()
	err := p.round(ctx, producers+p.rounds)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last.since.IsZero() || (err == nil) != (p.last.err == nil) {
		p.last.since = began
	}
	p.last.err, p.last.ended = err, time.Now()
	return p.last
}

func (p *prober) state() probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// probeClient holds the options of the prober's client. Each round has new connections, like an application that has
// just started.
type probeClient []kgo.Opt

// round returns the first failure.
func (c probeClient) round(ctx context.Context, producer uint32) error {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordRetries(1), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(pollInterval), kgo.FetchMaxWait(pollInterval),
		kgo.DisableFetchSessions(), kgo.DisableClientMetrics(),
	}, c...)...)
	if err != nil {
		return err
	}
	defer client.Close()
	written, err := writeProbes(ctx, client, producer)
	if err != nil {
		return err
	}
	client.AddConsumePartitions(written)
	unread := map[string]bool{}
	for topic, offsets := range written {
		for partition := range offsets {
			unread[fmt.Sprintf("%s-%d", topic, partition)] = true
		}
	}
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read from %s: %w", slices.Min(slices.Collect(maps.Keys(unread))), err)
		}
		fetches.EachRecord(func(r *kgo.Record) { delete(unread, fmt.Sprintf("%s-%d", r.Topic, r.Partition)) })
	}
	return nil
}

// writeProbes sends a record to every partition with acks=all, and returns their offsets.
func writeProbes(ctx context.Context, client *kgo.Client, producer uint32) (map[string]map[int32]kgo.Offset, error) {
	results := make(chan kgo.ProduceResult, tortured.partitions+fragile.partitions)
	written := map[string]map[int32]kgo.Offset{}
	for _, topic := range probed {
		written[topic.name] = map[int32]kgo.Offset{}
		for partition := range topic.partitions {
			value := records.EncodeValue(records.ID{Producer: producer, Sequence: uint64(partition)}, valueBytes)
			client.Produce(ctx,
				&kgo.Record{Topic: topic.name, Partition: partition, Value: value}, func(r *kgo.Record, err error) {
					results <- kgo.ProduceResult{Record: r, Err: err}
				})
		}
	}
	for left := cap(results); left > 0; left-- {
		select {
		case <-ctx.Done(): // the client does not give up a request that is in flight
			return nil, fmt.Errorf("%d writes have no response: %w", left, ctx.Err())
		case r := <-results:
			if r.Err != nil {
				return nil, fmt.Errorf("write to %s-%d: %w", r.Record.Topic, r.Record.Partition, r.Err)
			}
			written[r.Record.Topic][r.Record.Partition] = kgo.NewOffset().At(r.Record.Offset)
		}
	}
	return written, nil
}
