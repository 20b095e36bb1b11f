package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The workloads in this file measure what a durable topic costs (docs/operate/performance.md).

const (
	// oneRecordBatchBytes is a batch size that holds one record of 1 KiB, and not two.
	oneRecordBatchBytes = 1500
	// oneRecordBatchesMax fills the five requests that a producer has in flight. With the client's default buffer, a run
	// would go on for a minute after its end.
	oneRecordBatchesMax = 5 * manyPartitions
)

// withBatches returns w with another value of -batch.
func withBatches(bytes int, w workload) workload {
	return func(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
		changed := *l
		changed.batchBytes = bytes
		return w(ctx, &changed)
	}
}

// waitingProducers returns a workload of n clients, each of which waits for every record before it sends the next.
func waitingProducers(n int) workload {
	return func(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
		topic, err := l.mainTopic(ctx)
		if err != nil {
			return nil, err
		}
		var steps []step
		for range n {
			client, err := l.connectedProducer(ctx, topic, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
			if err != nil {
				return nil, err
			}
			steps = append(steps, step{client, func(ctx context.Context) error {
				return client.ProduceSync(ctx, &kgo.Record{Value: l.value[:l.recordBytes]}).FirstErr()
			}})
		}
		return func(ctx context.Context) (totals, error) { return l.repeat(ctx, steps) }, nil
	}
}

// beside measures the latency workload on a topic that is never durable, while the same load goes to the main topic.
func beside(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
	neighbour, err := latency(ctx, l)
	if err != nil {
		return nil, err
	}
	other := *l
	other.prefix, other.durable = "other", false
	measured, err := latency(ctx, &other)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (totals, error) {
		type outcome struct {
			totals
			err error
		}
		done := make(chan outcome, 1)
		go func() {
			m, err := neighbour(ctx)
			done <- outcome{m, err}
		}()
		m, err := measured(ctx)
		n := <-done
		m.errors += n.errors
		return m, errors.Join(err, n.err)
	}, nil
}
