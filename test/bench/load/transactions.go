package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// transactionsTopic is the coordinators' topic in Skiff and in Kafka.
	transactionsTopic = "__transaction_state"
	// configDelay is the wait after a change of a config, so that all brokers have applied it.
	configDelay = time.Second
)

// transactions returns a workload of n franz-go clients. Each commits transactions of one record, one after the other,
// so a result counts transactions as records.
func transactions(n int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		clients := make([]*kgo.Client, n)
		for i := range clients {
			var err error
			clients[i], err = t.franz(ctx, append(singleRecords(), kgo.TransactionalID(fmt.Sprint("load-", i)))...)
			if err != nil {
				return nil, err
			}
			if err := commitOne(ctx, clients[i]); err != nil { // finds the coordinator, and gets a producer id
				return nil, err
			}
		}
		return func(ctx context.Context, span time.Duration) (totals, error) {
			end := time.Now().Add(span)
			return inParallel(n, func(i int) (sum totals, err error) {
				for ; err == nil && time.Now().Before(end); sum.records++ {
					err = commitOne(ctx, clients[i])
				}
				return sum, err
			})
		}, t.setStateFlush(ctx)
	}
}

func commitOne(ctx context.Context, client *kgo.Client) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}

// setStateFlush applies the side's setting to the coordinators' topic.
func (t *topic) setStateFlush(ctx context.Context) error {
	change := []kadm.AlterConfig{{Name: "flush.messages", Value: &t.side.stateFlush}}
	altered, err := t.system.admin.AlterTopicConfigs(ctx, change, transactionsTopic)
	if err == nil {
		err = altered[0].Err
	}
	if err != nil {
		return fmt.Errorf("set flush.messages of %s: %w", transactionsTopic, err)
	}
	sleep.For(ctx, configDelay)
	return ctx.Err()
}
