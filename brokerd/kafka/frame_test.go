package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/wire"
)

// promise opens a connection that announces a Produce request of 100 MiB and sends the first bytes of it.
func (ts *testServer) promise(t *testing.T, sent int) net.Conn {
	t.Helper()
	c := ts.pipe("PLAINTEXT")
	if _, err := c.Write(promised(sent)); err != nil {
		t.Fatal(err)
	}
	return c
}

// promised is the beginning of a Produce request that announces 100 MiB.
func promised(sent int) []byte {
	begin := rawRequest(0, 9, 1, "x", make([]byte, sent))
	binary.BigEndian.PutUint32(begin, 100<<20)
	return begin
}

// servesLargeRequests checks that a large Produce and a large follower Fetch are served without delay.
func (ts *testServer) servesLargeRequests(t *testing.T) {
	t.Helper()
	begun := time.Now()
	produce := produceTo("foo", 0, -1, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", 1<<19)))
	if resp := ask[*kmsg.ProduceResponse](t, ts, produce, 9); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("produce failed: %+v", resp)
	}
	follower := fetchOf("", 7, 0, 0)
	follower.ReplicaState.ID, follower.ReplicaState.Epoch, follower.MaxWaitMillis = 2, 5, 0
	for range 10_000 {
		follower.Topics[0].Partitions = append(follower.Topics[0].Partitions, follower.Topics[0].Partitions[0])
	}
	if resp := ask[*kmsg.FetchResponse](t, ts, follower, wire.ReplicaFetchVersion); resp.ErrorCode != 0 {
		t.Fatalf("a follower's fetch failed: %+v", resp)
	}
	if waited := time.Since(begun); waited > 0 {
		t.Fatalf("large requests waited for %s", waited)
	}
}

// Clients that announce large requests without sending them must not delay others.
func TestAnnouncedBytesUseNoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		for range 50 {
			defer ts.promise(t, wire.FirstChunkBytes+16).Close()
		}
		synctest.Wait()
		ts.servesLargeRequests(t)
	})
}

// One client opens a thousand silent or stalled connections. Their memory must be bounded and eventually freed, and
// other clients must not wait.
func TestSilentAndSlowConnectionsDoNotDelayOthers(t *testing.T) {
	const perKind, mostHeld = 200, 160 << 20
	joining := rawRequest(11, 5, 1, "x", make([]byte, 60<<10)) // small enough to bypass the budget
	begun := map[string][]byte{
		"nothing":         nil,
		"half a size":     {0, 0},
		"a small request": joining[:len(joining)-1],
		"a large request": promised(wire.FirstChunkBytes + 16),
		"a larger part":   promised(1<<20 + 100<<10),
	}
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		before := heapInUse()
		for _, bytes := range begun {
			for range perKind {
				c := ts.pipeFrom(1)
				defer c.Close()
				go func() { _, _ = c.Write(bytes) }() // blocks until the server closes the connection
			}
		}
		synctest.Wait()
		if held := heapInUse() - before; held > mostHeld {
			t.Errorf("%d connections hold %d MiB", len(begun)*perKind, held>>20)
		}
		ts.servesLargeRequests(t)
		time.Sleep(11 * time.Minute) // connections.max.idle.ms
		if held := heapInUse() - before; held > 4<<20 {
			t.Errorf("%d MiB are still held", held>>20)
		}
	})
}

// The minimum speed applies throughout. A fast start earns no credit.
func TestSlowRequestIsEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		c := ts.promise(t, 20<<20)
		begun := time.Now()
		for time.Since(begun) < 5*time.Minute { // half the minimum speed
			if _, err := c.Write(make([]byte, paceBytes/120)); err != nil {
				break
			}
			time.Sleep(time.Second)
		}
		if held := time.Since(begun); held > 2*clientTimeoutMax {
			t.Fatalf("a slow request was read for %s", held)
		}
		synctest.Wait()
		if lines := strings.Join(ts.logged.all(), ""); !strings.Contains(lines, "a request arrived too slowly") {
			t.Errorf("the log does not say why the connection ended: %s", lines)
		}
	})
}

func TestSteadySlowClientIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		req := produceTo("foo", 0, 1, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", 1<<20-1000)))
		req.SetVersion(9)
		c, bytes := ts.pipe("PLAINTEXT"), wire.FormatRequest(req, "c", 1)
		for len(bytes) > 0 {
			n := min(len(bytes), 20<<10) // 52 s in all, which librdkafka allows
			if _, err := c.Write(bytes[:n]); err != nil {
				t.Fatal(err)
			}
			bytes = bytes[n:]
			time.Sleep(time.Second)
		}
		resp := kmsg.NewPtrProduceResponse()
		resp.SetVersion(9)
		readRaw(t, c, resp, 1)
	})
}

// Requests must release their frames before they wait for records or followers.
func TestParkedRequestsHoldNoFrame(t *testing.T) {
	const parked, size = 70, 3 << 20
	padding := map[string]func() kmsg.Request{
		"fetch": func() kmsg.Request {
			req := fetchOf("foo", 7, 0, 0)
			req.MaxWaitMillis, req.MinBytes = 1<<31-1, 1
			req.SetVersion(12)
			req.UnknownTags.Set(99, make([]byte, size))
			return req
		},
		"produce": func() kmsg.Request {
			req := produceTo("foo", 0, -1, batchOf(t, recordbatch.BuildOptions{}, "a"))
			req.TimeoutMillis = 1<<31 - 1
			req.SetVersion(9)
			req.UnknownTags.Set(99, make([]byte, size))
			return req
		},
	}
	for name, request := range padding {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, nil)
				ts.replicas.await = func(ctx context.Context, a []replica.Appended) []error {
					<-ctx.Done()
					return make([]error, len(a))
				}
				ts.replicas.fetch = func(ctx context.Context, req replica.FetchRequest) []replica.FetchResult {
					select {
					case <-ctx.Done():
					case <-time.After(req.MaxWait):
					}
					return make([]replica.FetchResult, len(req.Partitions))
				}
				before := heapInUse()
				bytes := wire.FormatRequest(request(), "c", 1)
				for range parked {
					c := ts.pipe("PLAINTEXT")
					defer c.Close()
					if _, err := c.Write(bytes); err != nil {
						t.Fatal(err)
					}
				}
				synctest.Wait()
				if held := ts.Stats().InFlightBytes; held != 0 {
					t.Errorf("%d parked requests hold %d bytes of the budget", parked, held)
				}
				if kept := heapInUse() - before; kept > 10*size {
					t.Errorf("%d parked requests keep %d MiB in memory", parked, kept>>20)
				}
				runtime.KeepAlive(bytes)
			})
		})
	}
}

// heapInUse returns the size of the live heap, excluding pooled buffers.
func heapInUse() int64 {
	runtime.GC()
	runtime.GC() // pools keep their contents for one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The server caps the timeouts that clients request.
func TestClientsCannotParkForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.replicas.await = func(ctx context.Context, a []replica.Appended) []error {
			<-ctx.Done()
			return make([]error, len(a))
		}
		fetch := fetchOf("foo", 7, 0, 0)
		fetch.MaxWaitMillis, fetch.MinBytes = 1<<31-1, 1
		produce := produceTo("foo", 1, -1, batchOf(t, recordbatch.BuildOptions{}, "a"))
		produce.TimeoutMillis = 1<<31 - 1
		ts.replicas.remove = func(ctx context.Context, d []replica.RecordDeletion) []replica.RecordsDeleted {
			<-ctx.Done()
			return make([]replica.RecordsDeleted, len(d))
		}
		deletion := deletionOf("foo", 0, 1)
		deletion.TimeoutMillis = 1<<31 - 1
		for _, test := range []struct {
			req     kmsg.Request
			version int16
			want    time.Duration
		}{{fetch, 12, fetchWaitMax}, {produce, 9, produceWaitMax}, {deletion, 2, adminTimeoutMax}} {
			begun := time.Now()
			c := wire.NewConn(ts.pipe("PLAINTEXT"), wire.Options{Timeout: time.Hour})
			test.req.SetVersion(test.version)
			if _, err := c.Request(t.Context(), test.req); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begun); took != test.want {
				t.Errorf("%T was answered after %s, want %s", test.req, took, test.want)
			}
			c.Close()
		}
	})
}

func TestOriginOfAClient(t *testing.T) {
	for address, want := range map[string]string{
		"10.1.2.3:4000":            "10.1.2.3/32",
		"[::ffff:10.1.2.3]:4000":   "10.1.2.3/32",
		"[2001:db8:1:2:3::4]:4000": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:4000":      "fe80::/64",
	} {
		tcp := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
		if got := originOf(addressOf(tcp)); got.String() != want {
			t.Errorf("%s is %s, want %s", address, got, want)
		}
	}
	if got := originOf(addressOf(&net.UnixAddr{Name: "test"})); got.IsValid() {
		t.Errorf("a pipe is %s", got)
	}
}

// The deadline of a frame can pass between two reads. The next read must then fail instead of waiting forever.
func TestAnExpiredFrameDeadlineStopsTheRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer time.AfterFunc(time.Second, func() { client.Close() }).Stop()
		c := newConn(newTestServer(t, nil).Server, server, "PLAINTEXT")
		err := c.readPiece(&frame{bytes: make([]byte, 0, 10)}, 10, time.Now().Add(-time.Millisecond))
		if slow := new(slowFrameError); !errors.As(err, &slow) {
			t.Errorf("got %v, want a slowFrameError", err)
		}
	})
}
