package brokerd

import (
	"context"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// oldTransactionAge is the age from which `skiff doctor` asks the coordinators about a transaction.
	oldTransactionAge = 10 * time.Second
	// abortGrace is the time that a coordinator may need to abort a transaction after its timeout, with a failover.
	abortGrace = time.Minute
)

// watchTransactions keeps the oldest open transactions ready for the health report, until ctx is done. The report cannot
// read them itself, because that takes the mutexes of partitions.
func (b *Broker) watchTransactions(ctx context.Context) {
	for sleep.For(ctx, healthInterval) {
		open := atMost(b.replicas.OpenTransactions(), healthItemsMax)
		b.openTransactions.Store(&open)
	}
}

func (b *Broker) addTransactions(h *quorumv1.BrokerHealth) {
	open := b.openTransactions.Load()
	if open == nil {
		return
	}
	for _, p := range *open {
		if age := time.Since(p.Oldest.Started); age >= oldTransactionAge {
			h.OldTransactions = append(h.OldTransactions, &quorumv1.OldTransaction{
				Topic: p.Topic, PartitionId: p.ID.Partition, ProducerId: p.Oldest.ProducerID, FirstOffset: p.Oldest.FirstOffset,
				AgeMs: age.Milliseconds(), Overdue: age-abortGrace > b.cfg.Transactions.WithDefaults().TimeoutMax,
			})
		}
	}
}
