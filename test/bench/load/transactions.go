package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// transactionsTopic is the coordinators' topic in Skiff and in Kafka.
const transactionsTopic = "__transaction_state"

// transactions returns a workload of n clients. Each commits transactions of one record, one after the other, so a
// result counts transactions as records.
func transactions(n int) workload {
	return func(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
		topic, err := l.mainTopic(ctx)
		if err != nil {
			return nil, err
		}
		var steps []step
		for i := range n {
			client, err := l.producer(topic, 0, kgo.TransactionalID(fmt.Sprint("load-", i)), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
			if err != nil {
				return nil, err
			}
			steps = append(steps, step{client, func(ctx context.Context) error { return l.commitOne(ctx, client) }})
			if err := l.commitOne(ctx, client); err != nil { // finds the coordinator, and gets a producer id
				return nil, err
			}
		}
		return func(ctx context.Context) (totals, error) { return l.repeat(ctx, steps) }, l.setStateFlush(ctx)
	}
}

func (l *loader) commitOne(ctx context.Context, client *kgo.Client) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Value: l.value[:l.recordBytes]}).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}

// setStateFlush applies -state-flush to the coordinators' topic.
func (l *loader) setStateFlush(ctx context.Context) error {
	if l.stateFlush == "" {
		return nil
	}
	change := []kadm.AlterConfig{{Name: "flush.messages", Value: &l.stateFlush}}
	altered, err := l.admin.AlterTopicConfigs(ctx, change, transactionsTopic)
	if err == nil {
		err = altered[0].Err
	}
	if err != nil {
		return fmt.Errorf("set flush.messages of %s: %w", transactionsTopic, err)
	}
	return pause(ctx, topicDelay)
}

// step is what one client repeats during a run. It writes one record.
type step struct {
	client *kgo.Client
	do     func(context.Context) error
}

// repeat repeats all steps in parallel until the run ends, and closes their clients. It times each repetition.
func (l *loader) repeat(ctx context.Context, steps []step) (totals, error) {
	var running sync.WaitGroup
	latencies, errs := make([][]time.Duration, len(steps)), make([]error, len(steps))
	for i, s := range steps {
		running.Go(func() {
			defer s.client.Close()
			for began := time.Now(); time.Since(began) < l.span && errs[i] == nil; {
				sent := time.Now()
				errs[i] = s.do(ctx)
				latencies[i] = append(latencies[i], time.Since(sent))
			}
		})
	}
	running.Wait()
	var m totals
	for _, list := range latencies {
		m.latencies = append(m.latencies, list...)
	}
	m.records = int64(len(m.latencies))
	m.bytes = m.records * int64(l.recordBytes)
	return m, errors.Join(errs...)
}
