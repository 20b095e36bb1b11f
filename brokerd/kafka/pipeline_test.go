package kafka

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

func idempotentProduce(t *testing.T, acks int16, sequence int) *kmsg.ProduceRequest {
	t.Helper()
	req := produceTo("foo", 0, acks,
		batchOf(t, recordbatch.BuildOptions{Producer: &recordbatch.Producer{BaseSequence: int32(sequence)}}, "a"))
	req.Version, req.TimeoutMillis = 9, 60_000
	return req
}

// stalledProducer sends idempotent Produce requests with the given acks, and then the bytes of after. Nothing is
// replicated until the test calls readAll, which checks the responses.
func stalledProducer(t *testing.T, ts *testServer, acks []int16, after []byte) (c net.Conn, readAll func()) {
	t.Helper()
	replicated := make(chan struct{})
	ts.replicas.await = func(ctx context.Context, _ []replica.Appended) []error {
		<-replicated
		return []error{ctx.Err()}
	}
	var all []byte
	for i, a := range acks {
		all = append(all, wire.FormatRequest(idempotentProduce(t, a, i), "c", int32(i))...)
	}
	c = ts.pipe("PLAINTEXT")
	t.Cleanup(func() { _ = c.Close() })
	go func() { _, _ = c.Write(slices.Concat(all, after)) }()
	synctest.Wait()
	return c, func() {
		t.Helper()
		close(replicated)
		for i := range acks {
			resp := &kmsg.ProduceResponse{Version: 9}
			readRaw(t, c, resp, int32(i))
			if got := resp.Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != int64(i) {
				t.Fatalf("response %d: %+v", i, got)
			}
		}
	}
}

func TestProduceIsAppendedWhileEarlierOnesWait(t *testing.T) {
	for want, acks := range map[int64][]int16{pipelineDepth: slices.Repeat([]int16{-1}, 12), 3: {-1, -1, 1, -1}} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, nil)
			_, readAll := stalledProducer(t, ts, acks, nil)
			if got := ts.replicas.stored(fsm.PartitionID{Topic: uuid(7)}).end; got != want {
				t.Errorf("acks %v: %d batches were appended before the first response, want %d", acks, got, want)
			}
			readAll()
		})
	}
}

func TestOtherRequestsWaitForPendingProduceResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		fetch := fetchOf("foo", 7, 0, 0)
		fetch.SetVersion(12)
		c, readAll := stalledProducer(t, ts, []int16{-1, -1}, wire.FormatRequest(fetch, "c", 2))
		if len(ts.replicas.fetches) > 0 {
			t.Error("the Fetch ran before the records were replicated")
		}
		readAll()
		readRaw(t, c, fetch.ResponseKind(), 2)
	})
}

func TestPendingProduceResponsesAreSentBeforeAConnectionCloses(t *testing.T) {
	for name, event := range map[string]func(*testServer, net.Conn){
		"shutdown":        func(ts *testServer, _ net.Conn) { ts.interruptReads() },
		"idle timeout":    func(*testServer, net.Conn) { time.Sleep(5 * time.Second) },
		"invalid request": func(_ *testServer, c net.Conn) { _, _ = c.Write([]byte("GET / HTTP/1.1")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, func(c *Config) { c.Limits.IdleTimeout = time.Second })
				c, readAll := stalledProducer(t, ts, []int16{-1, -1, -1}, nil)
				event(ts, c)
				synctest.Wait()
				readAll()
			})
		})
	}
}

func TestPlainProducerIsNotPipelined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		_, readAll := stalledProducer(t, ts, nil, slices.Repeat(wire.FormatRequest(produceKB(t, 0, -1), "c", 0), 3))
		if got := ts.replicas.stored(fsm.PartitionID{Topic: uuid(7)}).end; got != 1 {
			t.Errorf("%d batches were appended before the first response, want 1", got)
		}
		readAll()
	})
}

func TestPipelinedProduceReportsAFailedReplication(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.replicas.awaitErr = replica.ErrNotLeaderOrFollower
	got := ask[*kmsg.ProduceResponse](t, ts, idempotentProduce(t, -1, 0), 9).Topics[0].Partitions[0]
	if got.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("got %+v", got)
	}
}

func TestDisconnectEndsPipelinedWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.replicas.await = func(ctx context.Context, _ []replica.Appended) []error {
			<-ctx.Done()
			return []error{ctx.Err()}
		}
		c := ts.pipe("PLAINTEXT")
		if _, err := c.Write(slices.Repeat(wire.FormatRequest(idempotentProduce(t, -1, 0), "c", 0), 3)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		_ = c.Close()
		if synctest.Wait(); ts.Stats().Connections != 0 {
			t.Error("the connection still waits for replication")
		}
	})
}
