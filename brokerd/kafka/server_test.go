package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/wire"
)

// isAlive checks that the server still responds.
func isAlive(t *testing.T, ts *testServer) {
	t.Helper()
	if resp := ask[*kmsg.ApiVersionsResponse](t, ts, kmsg.NewPtrApiVersionsRequest(), 0); resp.ErrorCode != 0 {
		t.Fatalf("the server answers with error %d", resp.ErrorCode)
	}
}

// frameOf prefixes bytes with a size.
func frameOf(size uint32, b ...byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, size), b...)
}

// Each invalid input closes one connection and logs one line.
func TestHostileBytesEndTheirConnection(t *testing.T) {
	tests := map[string]struct {
		bytes []byte
		line  string
	}{
		"2 GiB":                  {frameOf(1<<31 - 1), "bad frame size: client=pipe size=2147483647 limit=104857600"},
		"negative":               {frameOf(1<<32 - 1), "bad frame size: client=pipe size=-1"},
		"above the cap":          {frameOf(100<<20 + 1), "bad frame size"},
		"http":                   {[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), "the client uses HTTP"},
		"tls":                    {[]byte{0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc}, "the client uses TLS"},
		"too short for a header": {frameOf(4, 0, 18, 0, 0), "malformed request"},
		"empty":                  {frameOf(0), "malformed request"},
		"unknown key": {rawRequest(999, 0, 1, "some-client",
			nil), `API or version is not supported: client=pipe client_id=some-client key=999 version=0`},
		"negative key":               {rawRequest(-5, 0, 1, "c", nil), "API or version is not supported"},
		"unsupported version":        {rawRequest(3, 14, 1, "some-client", nil), `client_id=some-client key=3 version=14`},
		"negative version":           {rawRequest(3, -1, 1, "c", nil), "API or version is not supported"},
		"client id beyond the frame": {frameOf(10, 0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff), "malformed request"},
		"body cut short":             {rawRequest(3, 1, 1, "c", []byte{0, 0, 0, 9}), "malformed request"},
		"four billion topics":        {rawRequest(3, 9, 1, "c", []byte{0, 0xff, 0xff, 0xff, 0xff, 0x0f}), "malformed request"},
		"large metadata": {
			frameOf(4<<20+1, 0, 3, 0, 1, 0, 0, 0, 1), "bad frame size: client=pipe size=4194305 limit=4194304",
		},
		"large unknown ApiVersions":    {frameOf(64<<10+1, 0, 18, 0, 99, 0, 0, 0, 1), "bad frame size"},
		"four billion header tags":     {rawRequest(18, 3, 1, "c", []byte{0xff, 0xff, 0xff, 0xff, 0x0f}), "malformed request"},
		"four billion ApiVersion tags": {rawRequest(18, 3, 1, "c", []byte{0, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f}), "malformed request"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			ts := newTestServer(t, nil)
			c := ts.pipe("PLAINTEXT")
			_, _ = c.Write(tt.bytes) // the server may close before it has read all of it
			want := map[string][]byte{"tls": handshakeFailureAlert}[name]
			if b, err := io.ReadAll(c); string(b) != string(want) || err != nil {
				t.Fatalf("answered %x, %v", b, err)
			}
			waitFor(t, func() bool { return len(ts.logged.all()) > 0 })
			if lines := ts.logged.all(); len(lines) != 1 || !strings.Contains(lines[0], tt.line) {
				t.Fatalf("log %q, want one line with %q", lines, tt.line)
			}
			isAlive(t, ts)
		})
	}
}

// kafkajs and sarama do not begin each connection with ApiVersions, and may open one long before they use it.
func TestTheFirstRequestMayBeLateAndLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestServer(t, nil).conn(t)
		time.Sleep(9 * time.Minute)
		req := metadataFor(slices.Repeat([]string{strings.Repeat("t", 200)}, 1000)...)
		req.SetVersion(6)
		if _, err := c.Request(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	})
}

// Followers skip ApiVersions, so their first request can be large.
func TestFollowerOfManyPartitionsOpensWithOneFetch(t *testing.T) {
	ts := newTestServer(t, nil)
	req := fetchOf("", 7, 0, 0)
	req.ReplicaState.ID, req.ReplicaState.Epoch, req.MaxWaitMillis = 2, 5, 0
	for range 10_000 {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	}
	got := ask[*kmsg.FetchResponse](t, ts, req, wire.ReplicaFetchVersion).Topics[0].Partitions
	if len(got) != 10_001 || got[10_000].ErrorCode != 0 {
		t.Fatalf("%d partitions", len(got))
	}
}

// Peers must not be able to fill the disk with log lines.
func TestFloodOfGarbageIsOneLineASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		flood := func(n int) {
			for range n {
				c := ts.pipe("PLAINTEXT")
				_, _ = c.Write(frameOf(1<<31 - 1))
				_, _ = io.ReadAll(c)
			}
			synctest.Wait()
		}
		flood(100)
		time.Sleep(2 * time.Second)
		flood(1)
		lines := ts.logged.all()
		if len(lines) != 2 || !strings.Contains(lines[1], "suppressed=99") {
			t.Fatalf("%q", lines)
		}
	})
}

// Every read has a deadline.
func TestSilentPeersAreClosed(t *testing.T) {
	large := rawRequest(0, 9, 1, "c", make([]byte, 1<<20))
	tests := map[string]struct {
		first bool // send a valid request first
		bytes []byte
		want  time.Duration
	}{
		"says nothing":            {false, nil, 10 * time.Minute},
		"says nothing more":       {true, nil, 10 * time.Minute},
		"half a size":             {false, []byte{0, 0}, 10 * time.Minute},
		"size without a header":   {true, frameOf(100), time.Minute},
		"half a frame":            {true, rawRequest(3, 1, 1, "c", make([]byte, 100))[:50], time.Minute},
		"half a large frame":      {true, large[:1<<19], time.Minute},
		"all but one of a MiB":    {true, large[:len(large)-1], time.Minute},
		"promises a lot of bytes": {true, append(frameOf(64<<20), large[4:70_000]...), time.Minute},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ts := newTestServer(t, nil)
				c := ts.pipe("PLAINTEXT")
				if tt.first {
					writeRaw(t, c, 18, 0, 1, "c", nil)
					readRaw(t, c, kmsg.NewPtrApiVersionsResponse(), 1)
				}
				if _, err := c.Write(tt.bytes); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				if b, err := io.ReadAll(c); len(b) > 0 || err != nil {
					t.Fatalf("answered %x, %v", b, err)
				}
				if got := time.Since(start); got != tt.want {
					t.Fatalf("closed after %s, want %s", got, tt.want)
				}
				synctest.Wait()
				if held := ts.Stats().InFlightBytes; held != 0 {
					t.Fatalf("%d bytes of the budget are lost", held)
				}
			})
		})
	}
}

// Trickling single bytes must not keep a frame open.
func TestSlowLoris(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		c := ts.pipe("PLAINTEXT")
		start := time.Now()
		for _, b := range rawRequest(3, 1, 1, "c", make([]byte, 1000)) {
			if _, err := c.Write([]byte{b}); err != nil {
				break
			}
			time.Sleep(5 * time.Second)
		}
		if got := time.Since(start); got > 3*time.Minute { // a minute each for the header and the body
			t.Fatalf("held for %s", got)
		}
	})
}

// Writes have a deadline too.
func TestPeerThatDoesNotReadIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		c := ts.pipe("PLAINTEXT")
		writeRaw(t, c, 18, 0, 1, "c", nil)
		start := time.Now()
		ts.waitForConns(t, 0)
		if got := time.Since(start); got < time.Minute || got > 61*time.Second { // polled once per second
			t.Fatalf("held for %s", got)
		}
	})
}

// waitForConns polls until exactly n connections are open. Use it only in a synctest bubble.
func (ts *testServer) waitForConns(t *testing.T, n int) {
	t.Helper()
	for range 10_000 {
		ts.Server.mu.Lock()
		open := len(ts.conns)
		ts.Server.mu.Unlock()
		if open == n {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("never had %d connections", n)
}

func TestHandlerPanicCostsItsConnectionOnly(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.replicas.fetch = func(context.Context, replica.FetchRequest) []replica.FetchResult { panic("planted") }
	req := fetchOf("foo", 7, 0, 0)
	req.SetVersion(12)
	if _, err := ts.conn(t).Request(t.Context(), req); err == nil {
		t.Fatal("answered")
	}
	waitFor(t, func() bool { return strings.Contains(strings.Join(ts.logged.all(), ""), "planted") })
	if n := ts.Stats().Panics; n != 1 {
		t.Errorf("%d panics were counted, want 1", n)
	}
	isAlive(t, ts)
}

// I20: the bytes in flight are bounded, and no request starves.
func TestLargeFramesShareABudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 300 << 10
		ts := newTestServer(t, func(c *Config) { c.Limits.InFlightBytesMax = size })
		var inFlight, most int
		var mu sync.Mutex
		ts.replicas.appending = func() {
			mu.Lock()
			inFlight++
			most = max(most, inFlight)
			mu.Unlock()
			time.Sleep(time.Second)
			mu.Lock()
			inFlight--
			mu.Unlock()
		}
		var done sync.WaitGroup
		for range 6 {
			c := ts.conn(t)
			done.Go(func() {
				req := produceTo("foo", 0, -1, batchOf(t, recordbatch.BuildOptions{}, strings.Repeat("x", size)))
				req.TimeoutMillis = 60_000
				req.SetVersion(9)
				resp, err := c.Request(context.Background(), req)
				if err != nil || resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode != 0 {
					t.Errorf("%+v, %v", resp, err)
				}
			})
		}
		done.Wait()
		synctest.Wait()
		if most != 1 {
			t.Fatalf("%d requests of the whole budget were in flight at once", most)
		}
		if held := ts.Stats().InFlightBytes; held != 0 {
			t.Fatalf("%d bytes are still held", held)
		}
	})
}

func TestOneAddressHasALimitOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.ConnectionsPerAddressMax = 2 })
		served := func(c net.Conn) bool {
			defer synctest.Wait()
			go func() { _, _ = c.Write(rawRequest(18, 0, 1, "c", nil)) }()
			n, _ := c.Read(make([]byte, 4))
			return n == 4
		}
		first, second := ts.pipeFrom(1), ts.pipeFrom(1)
		defer second.Close()
		if !served(first) || !served(second) {
			t.Fatal("two connections are allowed")
		}
		if served(ts.pipeFrom(1)) {
			t.Error("the third connection of an address is served")
		}
		other := ts.pipeFrom(2)
		defer other.Close()
		if !served(other) {
			t.Error("another address is not served")
		}
		first.Close()
		synctest.Wait()
		next := ts.pipeFrom(1)
		defer next.Close()
		if !served(next) {
			t.Error("a connection that ended still counts")
		}
		if lines := strings.Join(ts.logged.all(), ""); !strings.Contains(lines, "max.connections.per.ip") {
			t.Errorf("the log does not name the limit: %s", lines)
		}
	})
}

// With connections.max.idle.ms=-1, a connection survives days of silence.
func TestIdleConnectionsCanStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.IdleTimeout = -time.Millisecond })
		c := ts.pipe("PLAINTEXT")
		defer c.Close()
		for i := range int32(3) {
			writeRaw(t, c, 18, 0, i, "c", nil)
			readRaw(t, c, kmsg.NewPtrApiVersionsResponse(), i)
			time.Sleep(100 * time.Hour)
		}
	})
}

// Idle connections use little memory, and one above the limit is closed.
func TestThousandConnections(t *testing.T) {
	const n = 1000
	ts := newTestServer(t, func(c *Config) { c.Limits.ConnectionsMax = n })
	address := ts.listen(t)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	conns := make([]net.Conn, n)
	for i := range conns {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns[i] = c
	}
	for i, c := range conns {
		writeRaw(t, c, 18, 0, int32(i), "c", nil)
		readRaw(t, c, kmsg.NewPtrApiVersionsResponse(), int32(i))
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	per := (int64(after.HeapAlloc) - int64(before.HeapAlloc) + int64(after.StackInuse) - int64(before.StackInuse)) / n
	if per > 40<<10 {
		t.Errorf("%d bytes a connection, its client included", per)
	}
	extra, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer extra.Close()
	if b, err := io.ReadAll(extra); len(b) > 0 ||
		err != nil && !errors.Is(err, io.EOF) && !strings.Contains(err.Error(), "reset") {
		t.Fatalf("one too many: %x, %v", b, err)
	}
	conns[0].Close()
	waitFor(t, func() bool { // the slot is free again
		c, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		defer c.Close()
		_, _ = c.Write(rawRequest(18, 0, 1, "c", nil))
		_, err = wire.ReadFrame(c, 1<<20)
		return err == nil
	})
}

// listen serves on a loopback port as listener PLAINTEXT and returns its address.
func (ts *testServer) listen(tb testing.TB) string {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- ts.Serve("PLAINTEXT", l) }()
	tb.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = ts.Shutdown(ctx)
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			tb.Errorf("Serve returned %v", err)
		}
	})
	return l.Addr().String()
}

func TestNewRefusesAnIncompleteConfig(t *testing.T) {
	if _, err := New(Config{}); err == nil {
		t.Fatal("accepted an empty config")
	}
	ts := newTestServer(t, nil)
	config := ts.config
	config.NodeID = -1
	if _, err := New(config); err == nil {
		t.Fatal("accepted a negative node id")
	}
}

// FuzzConnection sends arbitrary bytes. The server must send only complete frames, leak nothing, and keep serving other
// clients.
func FuzzConnection(f *testing.F) {
	for _, a := range allAPIs() {
		for _, v := range []int16{a.served.Min, a.served.Max} {
			req := kmsg.RequestForKey(a.key)
			req.SetVersion(v)
			f.Add(wire.FormatRequest(req, "c", 1))
		}
	}
	metadata := metadataFor("foo", "bar")
	metadata.SetVersion(9)
	produce := produceTo("foo", 0, 1, batchOf(f, recordbatch.BuildOptions{}, "a"))
	produce.SetVersion(9)
	f.Add(append(wire.FormatRequest(metadata, "c", 1), wire.FormatRequest(produce, "c", 2)...))
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add(frameOf(1<<31 - 1))
	f.Fuzz(func(t *testing.T, in []byte) {
		ts := newTestServer(t, nil)
		ts.controller.create = creates(0)
		ts.controller.remove, ts.controller.reserve = refuseDelete, refuseReserve
		c := ts.pipe("PLAINTEXT")
		go func() {
			_, _ = c.Write(in)
			ts.interruptReads()
		}()
		out, err := io.ReadAll(c)
		if err != nil {
			t.Fatal(err)
		}
		for r := bytes.NewReader(out); r.Len() > 0; {
			if _, err := wire.ReadFrame(r, len(out)); err != nil {
				t.Fatalf("invalid response frames: %v", err)
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := ts.Shutdown(ctx); err != nil {
			t.Fatalf("a connection is left over: %v", err)
		}
		if ts.Stats().InFlightBytes != 0 {
			t.Fatal("the budget leaked")
		}
		for _, line := range ts.logged.all() {
			if strings.Contains(line, "panic") {
				t.Fatal(line)
			}
		}
	})
}
