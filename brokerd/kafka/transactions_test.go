package kafka

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
)

// addTransactions gives a test server a coordinator whose markers succeed at once. Package brokerdtest has the tests with
// real partitions.
func (ts *testServer) addTransactions(tb testing.TB, config *Config) {
	config.Transactions = txn.New(txn.Config{
		NodeID: 1, Replicas: ts.replicas, Logger: hclog.NewNullLogger(),
		NextProducerID: func(ctx context.Context) (int64, error) { return ts.NextProducerID(ctx) },
		NextConnection: func() uint64 { return ts.NextConnection() },
		SendMarkers:    func(context.Context, state.Decision) error { return nil },
	})
	config.Verifier = txn.NewVerifier(txn.Peers{NodeID: 1, Image: ts.image, Logger: config.Logger}, config.Transactions.Verify)
	config.Markers = &txn.MarkerWriter{Replicas: ts.replicas, Groups: config.Groups}
	tb.Cleanup(config.Transactions.Close)
	tb.Cleanup(config.Verifier.Close)
}

func (f *fakeReplicas) BeginVerification(fsm.PartitionID, partlog.TxnWrite) (partlog.Verification, error) {
	return partlog.Verification{}, nil
}

func (f *fakeReplicas) AppendMarker(id fsm.PartitionID, _ recordbatch.Marker, _ replica.MarkerOptions) (replica.Appended, error) {
	return replica.Appended{ID: id}, f.appendErr
}
