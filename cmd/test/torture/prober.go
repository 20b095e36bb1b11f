package torture

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// probeTimeout limits one round of the prober.
const probeTimeout = 3 * time.Second

// probe is what the prober has seen so far.
type probe struct {
	// err is the result of the last round, and ended is its end.
	err   error
	ended time.Time
	// since is the start of the first of the consecutive rounds that have all failed, or all succeeded.
	since time.Time
}

// prober writes a record to every partition and reads it back, round after round. Each round has new connections, like
// an application that has just started.
type prober struct {
	options    []kgo.Opt
	topics     []string
	partitions int32

	// mu guards last.
	mu   sync.Mutex
	last probe
}

func (p *prober) run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		err := p.round(ctx)
		p.mu.Lock()
		if p.last.since.IsZero() || (err == nil) != (p.last.err == nil) {
			p.last.since = began
		}
		p.last.err, p.last.ended = err, time.Now()
		p.mu.Unlock()
		rest(ctx, lull)
	}
}

func (p *prober) state() probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// round returns the first failure.
func (p *prober) round(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.RecordRetries(1), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(pollInterval), kgo.FetchMaxWait(pollInterval), kgo.DisableFetchSessions(), kgo.DisableClientMetrics(),
	}, p.options...)...)
	if err != nil {
		return err
	}
	defer client.Close()
	written, err := p.write(ctx, client)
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
			return fmt.Errorf("read from %v: %w", unread, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { delete(unread, fmt.Sprintf("%s-%d", r.Topic, r.Partition)) })
	}
	return nil
}

// write sends a record to every partition with acks=all, and returns their offsets.
func (p *prober) write(ctx context.Context, client *kgo.Client) (map[string]map[int32]kgo.Offset, error) {
	results := make(chan kgo.ProduceResult, len(p.topics)*int(p.partitions))
	written := map[string]map[int32]kgo.Offset{}
	for _, topic := range p.topics {
		written[topic] = map[int32]kgo.Offset{}
		for partition := range p.partitions {
			client.Produce(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: make([]byte, valueBytes)}, func(r *kgo.Record, err error) {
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
