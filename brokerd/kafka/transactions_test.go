package kafka

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// addTransactions gives a test server a coordinator whose markers succeed at once. Package brokerdtest has the tests
// with real partitions.
func (ts *testServer) addTransactions(tb testing.TB, config *Config) {
	config.Transactions = txn.New(txn.Config{
		NodeID: 1, Replicas: ts.replicas, Logger: hclog.NewNullLogger(),
		NextProducerID: func(ctx context.Context) (int64, error) { return ts.NextProducerID(ctx) },
		SendMarkers:    func(context.Context, state.Decision) error { return nil },
	})
	config.Verifier = txn.NewVerifier(txn.Peers{NodeID: 1, Image: ts.image, Logger: config.Logger},
		config.Transactions.Verify)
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

// transactionalProduce returns a request with one transactional batch for partition 0.
func transactionalProduce(t *testing.T, topic string, producerID int64) *kmsg.ProduceRequest {
	t.Helper()
	req := produceTo(topic, 0, -1,
		batchOf(t, recordbatch.BuildOptions{
			Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: producerID},
		}, "a"))
	req.TransactionID = kmsg.StringPtr("tx")
	return req
}

func TestProduceRefusesInvalidTransactions(t *testing.T) {
	twoProducers := transactionalProduce(t, "foo", 1)
	twoProducers.Topics = append(twoProducers.Topics, transactionalProduce(t, "foo", 2).Topics...)
	plain := batchOf(t, recordbatch.BuildOptions{}, "a")
	for name, test := range map[string]struct {
		req  *kmsg.ProduceRequest
		want error
	}{
		"two producers":                 {twoProducers, kerr.InvalidProducerIDMapping},
		"no producer id":                {transactionalProduce(t, "foo", -1), kerr.InvalidRecord},
		"offsets":                       {produceTo(fsm.OffsetsTopic, 0, 1, plain), nil},
		"offsets in a transaction":      {transactionalProduce(t, fsm.OffsetsTopic, 1), kerr.InvalidTopicException},
		"the state of the coordinators": {produceTo(fsm.TransactionsTopic, 0, 1, plain), kerr.InvalidTopicException},
	} {
		ts := newTestServer(t, nil)
		elsewhere := testPartition{replicas: []int32{2}, isr: []int32{2}, leader: 2}
		ts.setImage(withTopic(t, withTopic(t, ts.image(), fsm.OffsetsTopic, 8, elsewhere),
			fsm.TransactionsTopic, 9, elsewhere))
		test.req.SetVersion(12)
		resp, err := wire.NewConn(ts.pipe("PLAINTEXT"), wire.Options{ClientID: adminClientID}).Request(t.Context(), test.req)
		if err != nil {
			t.Fatal(err)
		}
		if got := kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode); got != test.want { //nolint:errorlint // not wrapped
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

// The rights must be checked for an id that the pattern does not match, because they come first.
func TestListTransactionsHidesIDsFromItsPattern(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.controller.reserve = func(context.Context, *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error) {
			return &controllerv1.ReserveProducerIDsResponse{Count: 10}, nil
		}
		ts.setImage(withTopic(t, ts.image(), fsm.TransactionsTopic, 9,
			testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
		synctest.Wait()
		ids := []string{"app-hidden", "app-visible", "other"}
		for _, id := range ids {
			req := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1}
			if code := ask[*kmsg.InitProducerIDResponse](t, ts, req, 4).ErrorCode; code != 0 {
				t.Fatalf("%s: %v", id, kerr.ErrorForCode(code))
			}
		}
		var checked []string
		req := &kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: kmsg.StringPtr("app-.*")}
		listed := ts.config.Transactions.List(t.Context(), req, func(id string) bool {
			checked = append(checked, id)
			return id != "app-hidden"
		}).TransactionStates
		if !slices.Equal(checked, ids) || len(listed) != 1 || listed[0].TransactionalID != "app-visible" {
			t.Errorf("checked the rights to %q, and listed %+v", checked, listed)
		}
	})
}

// Producers wait for the verifications and markers of brokers, so a default quota must not delay those.
func TestRequestsBetweenBrokersHaveNoQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.FollowerListeners = []string{"INSIDE"} })
		ts.setQuota(t, eachClientID, fsm.RequestPercentage, 1)
		for _, req := range []kmsg.Request{&kmsg.WriteTxnMarkersRequest{Version: 2}, &kmsg.AddPartitionsToTxnRequest{Version: 5}} {
			for listener, delayed := range map[string]bool{"INSIDE": false, "PLAINTEXT": true} {
				ts.quotas.record(ts.image().ClientQuota("ANONYMOUS", "busy", fsm.RequestPercentage), 15, timeDebtMax)
				conn, begun := wire.NewConn(ts.pipe(listener), wire.Options{ClientID: "busy"}), time.Now()
				_, first := conn.Request(t.Context(), req)
				_, second := conn.Request(t.Context(), req) // waits for the pause after the first
				if err := errors.Join(first, second); err != nil || time.Since(begun) > 0 != delayed {
					t.Errorf("%T on %s took %s: %v", req, listener, time.Since(begun), err)
				}
				_ = conn.Close()
				time.Sleep(time.Minute)
			}
		}
	})
}
