package kafka

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var eachClientID = fsm.QuotaEntity{ClientID: fsm.QuotaPart{Given: true, Default: true}}

func (ts *testServer) setQuota(t *testing.T, entity fsm.QuotaEntity, key string, value float64) {
	t.Helper()
	record := fsm.Quota{Entity: entity, Key: key, Value: value}.Record()
	ts.setImage(fold(t, ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_ClientQuota{ClientQuota: record}}}))
}

// produceKB returns a request with a record of about n thousand bytes.
func produceKB(t *testing.T, n int, acks int16) *kmsg.ProduceRequest {
	t.Helper()
	req := produceTo("foo", 0, acks, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", 1000*n)))
	req.SetVersion(9)
	return req
}

// The clients ignore the throttle time, and all tests here run in virtual time.
func TestProducerQuotaHoldsForAnyNumberOfConnections(t *testing.T) {
	for _, connections := range []int{1, 20} {
		for _, acks := range []int16{0, 1} {
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, nil)
				ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 10_000)
				var appended atomic.Int64
				ts.replicas.appending = func() { appended.Add(1) }
				raw := rawRequest(0, 7, 1,
					"c", func() []byte { req := produceKB(t, 10, acks); req.Version = 7; return req.AppendTo(nil) }())
				var clients sync.WaitGroup
				for range connections {
					c := ts.pipe("PLAINTEXT")
					time.AfterFunc(100*time.Second, func() { _ = c.Close() })
					clients.Go(func() { repeatUntilError(c.Write, raw) })
					clients.Go(func() { repeatUntilError(c.Read, make([]byte, 100)) })
				}
				clients.Wait()
				// 100 s of the rate, the burst of 10 s, and the last request of each connection.
				if n := int(appended.Load()); n < 105 || n > 110+connections {
					t.Errorf("%d connections with acks=%d appended %d batches, want 105 to %d", connections, acks, n, 110+connections)
				}
			})
		}
	}
}

// reconnecting runs clients that open a new connection for each request, for 30 s. Every second producer does not read
// the response. All consumers do: the scheduler decides which of them gets the quota, so each must report its records.
func reconnecting(ts *testServer, clients int, req kmsg.Request, received func(kmsg.Response)) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	raw := wire.FormatRequest(req, "c", 1)
	produce, _ := req.(*kmsg.ProduceRequest)
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			for ctx.Err() == nil {
				c := ts.pipe("PLAINTEXT")
				stop := context.AfterFunc(ctx, func() { _ = c.Close() })
				if _, err := c.Write(raw); err == nil && (produce == nil || i%2 == 0 && produce.Acks != 0) {
					resp := req.ResponseKind()
					if frame, err := wire.ReadFrame(c, 1<<30); err == nil && wire.ParseResponse(frame, resp, 1) == nil {
						received(resp)
					}
				}
				stop()
				_ = c.Close()
				time.Sleep(250 * time.Millisecond)
			}
		})
	}
	running.Wait()
}

func TestReconnectingClientsStayWithinTheirQuota(t *testing.T) {
	// Each case returns the request, and adds what the broker has done to used. The quota is 100,000 per second.
	for name, start := range map[string]func(*testing.T, *testServer, *atomic.Int64) kmsg.Request{
		"produce": func(t *testing.T, ts *testServer, used *atomic.Int64) kmsg.Request {
			ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 100_000)
			ts.replicas.appending = func() { used.Add(500_000) }
			return produceKB(t, 500, 1)
		},
		"produce nearly a burst with acks=0": func(t *testing.T, ts *testServer, used *atomic.Int64) kmsg.Request {
			ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 100_000)
			ts.replicas.appending = func() { used.Add(950_000) }
			return produceKB(t, 950, 0)
		},
		"fetch": func(t *testing.T, ts *testServer, _ *atomic.Int64) kmsg.Request {
			ts.setQuota(t, eachClientID, fsm.ConsumerByteRate, 100_000)
			ts.replicas.fetch = func(_ context.Context, req replica.FetchRequest) []replica.FetchResult {
				time.Sleep(time.Second) // all connections wait for the same records
				return []replica.FetchResult{{Records: make([]byte, min(req.MaxBytes, 500_000))}}
			}
			req := fetchOf("foo", 7, 0, 0)
			req.Version = 12
			return req
		},
		"request time": func(t *testing.T, ts *testServer, used *atomic.Int64) kmsg.Request {
			ts.setQuota(t, eachClientID, fsm.RequestPercentage, 10)
			ts.replicas.appending = func() {
				used.Add(50_000)
				time.Sleep(50 * time.Millisecond)
			}
			return produceKB(t, 1, 1)
		},
	} {
		for _, clients := range []int{1, 40} {
			if name == "request time" && clients > 1 {
				continue // as in Kafka, a pause has at most a second, so only the connection limits bound many clients
			}
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, nil)
				var used atomic.Int64
				reconnecting(ts, clients, start(t, ts, &used), func(resp kmsg.Response) {
					if fetched, ok := resp.(*kmsg.FetchResponse); ok {
						used.Add(int64(recordBytes(fetched)))
					}
				})
				// Clients that keep their connections get one request each too. These get one in each quotaWaitMax.
				each := map[string]int64{"produce": 500_000, "produce nearly a burst with acks=0": 950_000}[name]
				if times := float64(used.Load()) / 3_000_000; used.Load() > max(4_500_000, 4_000_000+each*int64(1+4*(clients-1))) ||
					times == 0 || times < 0.9 && clients == 1 {
					t.Errorf("%s: %d clients got %.2f times the quota", name, clients, times)
				}
			})
		}
	}
}

// A request or a record batch cannot be split. Only one that exceeds 15 s of the quota lets a consumer get more than
// 1.5 times its quota, and then by no more than its own size. As in Kafka, a producer pauses after its request, not
// before. With new connections it can send one request in each quotaWaitMax.
func TestOnlyAnOversizedBatchExceedsTheQuota(t *testing.T) {
	const rate = 10_000
	for _, kB := range []int{35, 95, 125, 149, 250, 1000} {
		for _, key := range []string{fsm.ProducerByteRate, fsm.ConsumerByteRate} {
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, nil)
				ts.setQuota(t, eachClientID, key, rate)
				var batches atomic.Int64
				ts.replicas.appending = func() { batches.Add(1) }
				ts.replicas.fetch = func(context.Context, replica.FetchRequest) []replica.FetchResult {
					return []replica.FetchResult{{Records: make([]byte, 1000*kB)}}
				}
				fetch := fetchOf("foo", 7, 0, 0)
				fetch.Version = 12
				req := map[string]kmsg.Request{fsm.ProducerByteRate: produceKB(t, kB, 1), fsm.ConsumerByteRate: fetch}[key]
				reconnecting(ts, 1, req, func(resp kmsg.Response) {
					if fetched, ok := resp.(*kmsg.FetchResponse); ok && recordBytes(fetched) > 0 {
						batches.Add(1)
					}
				})
				most := map[string]int{
					fsm.ProducerByteRate: max(40*rate, 3*1000*kB) + 1000*kB, fsm.ConsumerByteRate: 30*rate + max(15*rate, 1000*kB),
				}[key]
				if got := int(batches.Load()) * 1000 * kB; got < 30*rate*9/10 || got > most {
					t.Errorf("%s with batches of %d kB: %d bytes in 30 s, want at least 90 %% of the quota and at most %d",
						key, kB, got, most)
				}
			})
		}
	}
}

// A request that waits can time out, and is then lost or written twice.
func TestProducersThatShareAQuotaAreServedAtOnce(t *testing.T) {
	for _, acks := range []int16{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, nil)
			ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 10_000)
			var appended atomic.Int64
			ts.replicas.appending = func() { appended.Add(1) }
			raw := wire.FormatRequest(produceKB(t, 50, acks), "c", 1)
			for range 12 {
				c := ts.pipe("PLAINTEXT")
				defer c.Close()
				go func() { _, _ = c.Write(raw) }() // the count below shows a failure
			}
			if synctest.Wait(); appended.Load() != 12 {
				t.Errorf("acks=%d: %d of 12 batches were appended", acks, appended.Load())
			}
		})
	}
}

func TestANewConnectionWaitsForThePauseAndHoldsNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 10_000)
		first, begun, result := ts.conn(t), time.Now(), make(chan error)
		if _, err := first.Request(t.Context(), produceKB(t, 350, 1)); err != nil {
			t.Fatal(err)
		}
		first.Close()
		time.Sleep(time.Second)
		go func() {
			_, err := ts.conn(t).Request(t.Context(), produceKB(t, 150, 1))
			result <- err
		}()
		if synctest.Wait(); ts.Stats().InFlightBytes != 0 {
			t.Errorf("the waiting request holds %d bytes", ts.Stats().InFlightBytes)
		}
		if err := <-result; err != nil || time.Since(begun).Truncate(time.Second) != time.Second+quotaWaitMax {
			t.Errorf("got %v after %s, want success after 11 s, although the pause has 25 s", err, time.Since(begun))
		}
	})
}

func TestAHeartbeatWaitsForOneQuotaWindowAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.setQuota(t, eachClientID, fsm.RequestPercentage, 10)
		ts.replicas.appending = func() { time.Sleep(5 * time.Second) }
		ask[*kmsg.ProduceResponse](t, ts, produceKB(t, 1, 1), 9)
		begun := time.Now()
		if ask[*kmsg.HeartbeatResponse](t, ts, &kmsg.HeartbeatRequest{Group: "g"}, 4); time.Since(begun) != time.Second {
			t.Errorf("the heartbeat took %s, want 1 s", time.Since(begun))
		}
	})
}

func repeatUntilError(transfer func([]byte) (int, error), buf []byte) {
	for err := error(nil); err == nil; {
		_, err = transfer(buf)
	}
}

func TestThrottledProducerGetsItsResponseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 10_000)
		begun := time.Now()
		resp := ask[*kmsg.ProduceResponse](t, ts, produceKB(t, 130, 1), 9)
		if resp.ThrottleMillis/100 != 30 || time.Since(begun) != 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Errorf("got %+v after %s, want success and a throttle time of 3 s at once", resp, time.Since(begun))
		}
		other := wire.NewConn(ts.pipe("PLAINTEXT"), wire.Options{ClientID: "other", Timeout: time.Minute})
		defer other.Close()
		if resp, err := other.Request(t.Context(), produceKB(t, 1, 1)); err != nil || throttleTime(resp) != 0 {
			t.Errorf("another client id got %+v, %v", resp, err)
		}
		ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 1_000_000)
		if ms := ask[*kmsg.ProduceResponse](t, ts, produceKB(t, 1, 1), 9).ThrottleMillis; ms != 0 {
			t.Errorf("throttled for %d ms after the quota was raised", ms)
		}
		lines := strings.Join(ts.logged.all(), "")
		if ts.Stats().Throttled != 1 || !strings.Contains(lines, "client-id tester") {
			t.Errorf("counted %d throttled requests, and logged %q", ts.Stats().Throttled, lines)
		}
	})
}

func TestConsumerQuotaLimitsConsumersButNotFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		withRecords(t, ts, strings.Repeat("x", 15_000), strings.Repeat("y", 15_000))
		ts.setQuota(t, eachClientID, fsm.ConsumerByteRate, 1000)
		fetch := func() *kmsg.FetchResponse { return ask[*kmsg.FetchResponse](t, ts, fetchOf("foo", 7, 0, 0), 12) }
		first := fetch()
		if recordBytes(first)/1000 != 15 || first.ThrottleMillis/1000 != 5 {
			t.Errorf("got %d bytes and a throttle time of %d ms, want one batch and 5 s",
				recordBytes(first), first.ThrottleMillis)
		}
		if again := fetch(); len(again.Topics) != 0 || again.ThrottleMillis != first.ThrottleMillis {
			t.Errorf("a new connection got %d bytes and a throttle time of %d ms, want none and the same time",
				recordBytes(again), again.ThrottleMillis)
		}
		follower := fetchOf("foo", 7, 0, 0)
		follower.ReplicaState.ID, follower.ReplicaState.Epoch = 2, 1
		if resp := ask[*kmsg.FetchResponse](t, ts, follower, 15); recordBytes(resp) < 30_000 || resp.ThrottleMillis != 0 {
			t.Errorf("a follower got %d bytes and a throttle time of %d ms", recordBytes(resp), resp.ThrottleMillis)
		}
		time.Sleep(throttleTime(first))
		if recordBytes(fetch()) == 0 {
			t.Error("no records after the throttle time")
		}
	})
}

func TestRequestQuotaCountsWorkButNotWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.setQuota(t, eachClientID, fsm.RequestPercentage, 10) // the burst is 1 s of work
		work := make(chan time.Duration, 1)
		ts.replicas.appending = func() { time.Sleep(<-work) }
		ts.replicas.await = func(context.Context, []replica.Appended) []error {
			time.Sleep(20 * time.Second)
			return []error{nil}
		}
		for _, step := range []struct{ work, want time.Duration }{
			{0, 0}, {1050 * time.Millisecond, 500 * time.Millisecond}, {5 * time.Second, time.Second},
		} {
			work <- step.work
			if got := throttleTime(ask[*kmsg.ProduceResponse](t, ts, produceKB(t, 1, -1), 9)); got != step.want {
				t.Errorf("%s of work: throttle time %s, want %s", step.work, got, step.want)
			}
		}
	})
}

func TestManyClientIDsNeitherGrowNorResetQuotaUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		buckets := newQuotaBuckets(time.Second)
		quota := func(n int) fsm.Quota {
			return fsm.Quota{Entity: fsm.QuotaEntity{ClientID: fsm.QuotaPart{Given: true, Name: fmt.Sprint(n)}}, Value: 1}
		}
		buckets.record(quota(-1), 61, time.Hour)
		for n := range 5 * quotaBucketsMax {
			buckets.record(quota(n), 1, time.Hour)
		}
		if wait := buckets.record(quota(-1), 0, time.Hour); wait != time.Minute || len(buckets.buckets) > quotaBucketsMax {
			t.Errorf("%d buckets, and the throttled client waits for %s", len(buckets.buckets), wait)
		}
	})
}
