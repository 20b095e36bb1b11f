package brokerd

import (
	"context"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// assembleCoordinators creates the coordinators of groups and transactions, and the mirrors. They use the Kafka server
// only after applyCoordinators, so it can be created later.
func (b *Broker) assembleCoordinators() *txn.MarkerWriter {
	budgets, logger := BudgetsFor(b.cfg.MemoryLimit), b.logger.Named("txn")
	b.groups = group.New(group.Config{
		NodeID: b.cfg.NodeID, Replicas: b.replicas, Limits: b.cfg.Groups,
		Static: b.cfg.Topics, CommitTimeout: b.cfg.CommitTimeout,
		MemberBytesMax: budgets.Groups, Logger: b.logger.Named("group"),
	})
	peers := txn.Peers{
		NodeID: b.cfg.NodeID, Listener: b.cfg.InterBroker, Dial: b.cfg.Dial,
		Security: b.cfg.interBrokerSecurity(), Image: b.metadata.Image, Logger: logger,
	}
	writer := &txn.MarkerWriter{Replicas: b.replicas, Groups: b.groups}
	b.markers = txn.NewMarkerSender(peers, writer)
	b.transactions = txn.New(txn.Config{
		NodeID: b.cfg.NodeID, Replicas: b.replicas, Limits: b.cfg.Transactions,
		BytesMax: budgets.Transactions, SendMarkers: b.markers.Send, Logger: logger,
		NextProducerID: func(ctx context.Context) (int64, error) { return b.server.NextProducerID(ctx) },
	})
	b.verifier = txn.NewVerifier(peers, b.transactions.Verify)
	b.lag = lag.New(lag.Config{
		NodeID: b.cfg.NodeID, Progress: b.groups.Progress, Backlog: b.replicas.Backlog, Image: b.metadata.Image,
		Connect: func(ctx context.Context, broker int32) (*wire.Conn, error) { return peers.Connect(ctx, broker, "lag") },
		Limits:  b.cfg.Series, Interval: b.cfg.LagSampleInterval, Logger: b.logger.Named("lag"),
	})
	b.mirrors = b.newMirrors(peers)
	return writer
}

// applyCoordinators passes on an image that the replica manager has applied.
func (b *Broker) applyCoordinators(img *fsm.Image) {
	b.groups.Apply(img)
	b.markers.Apply(img)
	b.transactions.Apply(img)
}

// closeCoordinators stops the coordinators and the mirrors, so that they no longer write to the logs.
// It may be called more than once.
func (b *Broker) closeCoordinators() {
	b.mirrors.Close()
	b.verifier.Close()
	b.transactions.Close()
	b.markers.Close()
	b.groups.Close()
}
