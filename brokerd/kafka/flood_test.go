package kafka

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/kafka/wire"
)

func TestStalledRequestsYieldTheirMemory(t *testing.T) {
	for name, stall := range map[string]struct{ sent, trickle int }{
		"inside a buffer":        {sent: 64<<10 + 16},
		"at the end of a buffer": {sent: 1<<20 + 64<<10},
		"single bytes":           {sent: 64<<10 + 16, trickle: 1000},
	} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, func(c *Config) { c.Limits.InFlightBytesMax = 32 << 20 })
			begin := promised(stall.sent)[:4+stall.sent]
			for i := range byte(100) {
				c := ts.pipeFrom(i % 4)
				go func() {
					_, err := c.Write(begin)
					for n := 0; n < stall.trickle && err == nil; n++ {
						time.Sleep(50 * time.Millisecond)
						_, err = c.Write([]byte{0})
					}
				}()
			}
			synctest.Wait()
			begun := time.Now()
			ask[*kmsg.ProduceResponse](t, ts, produceTo("foo", 0, 1, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", 1<<19))), 9)
			if waited := time.Since(begun); waited >= paceWindow {
				t.Errorf("%s: a producer waited for %s", name, waited)
			}
			time.Sleep(time.Minute) // until the writers have exited
		})
	}
}

func TestExpandedRequestsDoNotPileUp(t *testing.T) {
	fetch := fetchOf("foo", 7, 0, 0)
	fetch.Version, fetch.MaxWaitMillis, fetch.MinBytes = 12, 60_000, 1
	fetch.Topics = append(fetch.Topics, make([]kmsg.FetchRequestTopic, 10_000)...)
	for name, req := range map[string]kmsg.Request{
		"waiting fetch":   fetch,
		"unread response": &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: make([]string, 10_000)},
	} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, func(c *Config) { c.Limits.AnswerBytesMax = testResponseBudget })
			before := heapInUse()
			for range 40 {
				if _, err := ts.pipeFrom(1).Write(wire.FormatRequest(req, "c", 1)); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			if held := heapInUse() - before; held > testResponseBudget {
				t.Errorf("%s: 40 clients hold %d MiB", name, held>>20)
			}
		})
	}
}

func TestOneAddressCannotUseAllConnections(t *testing.T) {
	ts := newTestServer(t, func(c *Config) { c.Limits.ConnectionsMax, c.Limits.ConnectionsReserved = 32, 2 })
	for range 32 {
		ts.pipeFrom(1)
	}
	if _, err := wire.NewConn(ts.pipeFrom(2), wire.Options{}).Request(t.Context(), kmsg.NewPtrApiVersionsRequest()); err != nil {
		t.Fatal(err)
	}
}

func TestRequestsWithManyItemsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		var running atomic.Int32
		ts.replicas.remove = func(ctx context.Context, d []replica.RecordDeletion) []replica.RecordsDeleted {
			running.Add(1)
			<-ctx.Done()
			return make([]replica.RecordsDeleted, len(d))
		}
		req := deletionOf("foo", 0, 1)
		req.TimeoutMillis, req.Topics = 60_000, append(req.Topics, make([]kmsg.DeleteRecordsRequestTopic, manyItems)...)
		for range 3 {
			if _, err := ts.pipeFrom(1).Write(wire.FormatRequest(req, "c", 1)); err != nil {
				t.Fatal(err)
			}
		}
		for turn := range int32(3) {
			if synctest.Wait(); running.Load() != turn+1 {
				t.Fatalf("%d handlers have started after %d turns", running.Load(), turn)
			}
			time.Sleep(turnMax)
		}
	})
}
