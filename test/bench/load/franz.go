package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/internal/sleep"
)

// The workloads in this file use franz-go. Its producer is idempotent, and uses acks=all.

// franz returns a client of the topic that is closed when ctx ends.
func (t *topic) franz(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(t.system.addresses...), kgo.DefaultProduceTopic(t.name),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, opts...)...)
	if err == nil {
		context.AfterFunc(ctx, client.Close)
	}
	return client, err
}

// singleRecords makes a producer send each record at once, and to the next partition.
func singleRecords() []kgo.Opt {
	return []kgo.Opt{kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}
}

// acks collects the outcomes of a producer's records.
type acks struct {
	// mu guards the following.
	mu  sync.Mutex
	sum totals
	err error
}

// count counts a record, and its latency unless that is 0.
func (a *acks) count(latency time.Duration, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sum.records, a.err = a.sum.records+1, cmp.Or(a.err, err)
	if latency > 0 {
		a.sum.latencies = append(a.sum.latencies, latency)
	}
}

// await waits for the outstanding records.
func (a *acks) await(ctx context.Context, client *kgo.Client) (totals, error) {
	if err := client.Flush(ctx); err != nil {
		return totals{}, fmt.Errorf("wait for the last acknowledgements: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sum, a.err
}

// produceWithFranz sends records as fast as the cluster accepts them.
func produceWithFranz(ctx context.Context, t *topic) (measured, error) {
	client, err := t.franz(ctx, kgo.ProducerLinger(5*time.Millisecond))
	return func(ctx context.Context, span time.Duration) (totals, error) {
		var a acks
		count := func(_ *kgo.Record, err error) { a.count(0, err) }
		for end := time.Now().Add(span); time.Now().Before(end) && ctx.Err() == nil; {
			for range 64 { // reading the clock for each record would slow the client down
				client.Produce(ctx, &kgo.Record{Value: value}, count)
			}
		}
		return a.await(ctx, client)
	}, err
}

// paced returns a workload that sends records on a fixed schedule, and times each from when it was due. Waiting for
// acknowledgements would hide the delay of the records that were due during a stall (coordinated omission).
func paced(perSecond int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		client, err := t.franz(ctx, singleRecords()...)
		if err != nil {
			return nil, err
		}
		for range fewPartitions { // loads the metadata, and connects to the leaders
			if err := client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
				return nil, err
			}
		}
		return func(ctx context.Context, span time.Duration) (totals, error) {
			var a acks
			began := time.Now()
			for at := time.Duration(0); at <= span; at += time.Second / time.Duration(perSecond) {
				due := began.Add(at)
				if wait := time.Until(due); wait > 0 && !sleep.For(ctx, wait) {
					return totals{}, ctx.Err()
				}
				client.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { a.count(time.Since(due), err) })
			}
			return a.await(ctx, client)
		}, nil
	}
}

// beside returns a workload that measures a topic that is never durable, while the same load goes to the side's topic.
func beside(perSecond int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		if t.neighbour == nil {
			t.neighbour = newTopic(t.system, t.load, side{name: "neighbour"})
			if err := t.neighbour.create(ctx); err != nil {
				return nil, err
			}
		}
		background, err := paced(perSecond)(ctx, t)
		if err != nil {
			return nil, err
		}
		foreground, err := paced(perSecond)(ctx, t.neighbour)
		return func(ctx context.Context, span time.Duration) (totals, error) {
			return inParallel(2, func(i int) (totals, error) {
				if i == 0 {
					return foreground(ctx, span)
				}
				_, err := background(ctx, span)
				return totals{}, err
			})
		}, err
	}
}

// tailed returns a paced workload with a consumer that reads each record as it arrives.
func tailed(perSecond int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		ends, err := t.ends(ctx)
		if err != nil {
			return nil, err
		}
		consumer, err := t.franz(ctx, kgo.ConsumePartitions(ends.KOffsets()))
		if err != nil {
			return nil, err
		}
		producer, err := paced(perSecond)(ctx, t)
		if err == nil {
			_, err = poll(ctx, consumer, fewPartitions) // the producer's first records
		}
		return func(ctx context.Context, span time.Duration) (totals, error) {
			return inParallel(2, func(i int) (totals, error) {
				if i == 0 {
					return producer(ctx, span)
				}
				_, err := poll(ctx, consumer, int64(span.Seconds()*float64(perSecond)))
				return totals{}, err
			})
		}, err
	}
}

// poll reads at least n records, unless ctx ends.
func poll(ctx context.Context, client *kgo.Client, n int64) (records int64, _ error) {
	for records < n {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return records, err
		}
		records += int64(fetches.NumRecords())
	}
	return records, nil
}

// consumeWithFranz reads a filled topic again and again, each time with a new client.
func consumeWithFranz(ctx context.Context, t *topic) (measured, error) {
	all, err := t.produced(ctx)
	return func(ctx context.Context, span time.Duration) (sum totals, err error) {
		ctx, cancel := context.WithTimeout(ctx, span)
		defer cancel()
		for err == nil {
			var client *kgo.Client
			if client, err = kgo.NewClient(kgo.SeedBrokers(t.system.addresses...), kgo.ConsumeTopics(t.name)); err != nil {
				return sum, err
			}
			var records int64
			records, err = poll(ctx, client, all)
			sum.records += records
			client.Close()
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return sum, nil
		}
		return sum, err
	}, err
}
