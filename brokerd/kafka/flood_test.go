package kafka

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/wire"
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
			ask[*kmsg.ProduceResponse](t, ts,
				produceTo("foo", 0, 1, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", 1<<19))), 9)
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
	_, err := wire.NewConn(ts.pipeFrom(2), wire.Options{}).Request(t.Context(), kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		t.Fatal(err)
	}
}

// wideDeletion returns a request that is small when it is encoded, and takes 2 MiB when it is decoded.
func wideDeletion() []byte {
	req := deletionOf("foo", 0, 1)
	req.TimeoutMillis, req.Topics = 20_000, append(req.Topics, make([]kmsg.DeleteRecordsRequestTopic, 4000)...)
	return wire.FormatRequest(req, "c", 1)
}

func TestRequestsWaitForMemoryBeforeTheyAreDecoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.InFlightBytesMax = 8 << 20 })
		var started atomic.Int32
		proceed := make(chan struct{})
		ts.replicas.remove = func(_ context.Context, d []replica.RecordDeletion) []replica.RecordsDeleted {
			started.Add(1)
			<-proceed
			return make([]replica.RecordsDeleted, len(d))
		}
		for range 20 { // the clients do not read their responses
			if _, err := ts.pipeFrom(1).Write(wideDeletion()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		ts.servesLargeRequests(t) // they have other budgets
		for turn := range int32(20) {
			if synctest.Wait(); started.Load() != turn+1 {
				t.Errorf("%d handlers have started after %d have returned", started.Load(), turn)
				break
			}
			proceed <- struct{}{}
		}
		close(proceed)
		if synctest.Wait(); ts.Stats().InFlightBytes != 0 {
			t.Errorf("unread responses hold %d bytes of the budget", ts.Stats().InFlightBytes)
		}
	})
}

// wideFetch returns a fetch that waits for a minute, and needs more memory than the budgets of newWideServer have.
func wideFetch() *kmsg.FetchRequest {
	req := fetchOf("wide", 9, 0, 0)
	req.Version, req.MaxWaitMillis, req.MinBytes = wire.ReplicaFetchVersion, 60_000, 1
	req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 3000)
	return req
}

func newWideServer(t *testing.T) *testServer {
	t.Helper()
	ts := newTestServer(t, func(c *Config) { c.Limits.InFlightBytesMax = 1 << 20 })
	led := testPartition{replicas: []int32{1, 2}, isr: []int32{1, 2}, leader: 1}
	ts.setImage(withTopic(t, ts.image(), "wide", 9, slices.Repeat([]testPartition{led}, 3000)...))
	return ts
}

func TestFollowersDoNotWaitForTheMemoryOfClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newWideServer(t)
		ts.replicas.await = func(ctx context.Context, a []replica.Appended) []error {
			<-ctx.Done()
			return make([]error, len(a))
		}
		produce := produceKB(t, 1, -1)
		produce.TimeoutMillis, produce.Topics = 60_000, append(produce.Topics, make([]kmsg.ProduceRequestTopic, 3000)...)
		for range 10 {
			for _, req := range []kmsg.Request{produce, wideFetch()} {
				c := ts.pipe("PLAINTEXT")
				go func() { _, _ = c.Write(wire.FormatRequest(req, "c", 1)) }() // blocks until there is memory
			}
		}
		synctest.Wait()
		follower, begun := wideFetch(), time.Now()
		follower.ReplicaState.ID, follower.ReplicaState.Epoch, follower.MaxWaitMillis = 2, 5, 0
		c := wire.NewConn(ts.pipe("PLAINTEXT"), wire.Options{ClientID: "broker-2-fetcher", Timeout: time.Hour})
		if _, err := c.Request(t.Context(), follower); err != nil || time.Since(begun) != 0 {
			t.Errorf("the follower got %v after %s", err, time.Since(begun))
		}
	})
}

func TestAWaitingFetchReturnsWhenItsMemoryIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, begun := newWideServer(t), time.Now()
		returned := make(chan time.Duration)
		fetch := wideFetch()
		fetch.Topics[0].Partitions = fetch.Topics[0].Partitions[:1000] // a small frame, in the lane of the Metadata request
		go func() {
			ask[*kmsg.FetchResponse](t, ts, fetch, wire.ReplicaFetchVersion)
			returned <- time.Since(begun)
		}()
		time.Sleep(10 * time.Second)
		ask[*kmsg.MetadataResponse](t, ts, kmsg.NewPtrMetadataRequest(), 12) // a small request with a large response
		if took := <-returned; took < 10*time.Second || took > 10*time.Second+yieldInterval {
			t.Errorf("the fetch returned after %s, want 10 s", took)
		}
	})
}

func TestSlowSendersDoNotDelaySmallRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newWideServer(t)
		begin := append(wire.FormatRequest(&kmsg.FetchRequest{Version: 12}, "c", 1), make([]byte, 70<<10)...)
		binary.BigEndian.PutUint32(begin, 1<<20)
		for i := range byte(10) {
			c := ts.pipeFrom(2 + i%2)
			go func() {
				_, err := c.Write(begin)
				for piece := make([]byte, slowestBytesPerSecond/9); err == nil; time.Sleep(100 * time.Millisecond) {
					_, err = c.Write(piece)
				}
			}()
		}
		time.Sleep(time.Second)
		c, begun := wire.NewConn(ts.pipeFrom(1), wire.Options{Timeout: time.Hour}), time.Now()
		if _, err := c.Request(t.Context(), &kmsg.MetadataRequest{Version: 12}); err != nil || time.Since(begun) != 0 {
			t.Errorf("a Metadata request got %v after %s", err, time.Since(begun))
		}
		time.Sleep(10 * time.Minute) // until the writers have exited
	})
}

func TestAProducerThatDoesNotReadYieldsItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newWideServer(t)
		req := produceTo("wide", 0, -1, batchOf(t, recordbatch.BuildOptions{}, "a"))
		req.Version = 9
		batch := req.Topics[0].Partitions[0].Records
		clear(batch[43:57]) // producer id, epoch and sequence 0 make it idempotent, so the request is pipelined
		binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
		req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 3000)
		deaf := ts.pipe("PLAINTEXT")
		for range 2 {
			if _, err := deaf.Write(wire.FormatRequest(req, "c", 1)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		begun := time.Now()
		if ask[*kmsg.ProduceResponse](t, ts, req, 9); time.Since(begun) > 2*slackMax {
			t.Errorf("another producer waited for %s", time.Since(begun))
		}
	})
}
