package kafka

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
)

// On shutdown, idle connections close, waiting fetches return early, and a Produce completes.
func TestShutdownAnswersWhatIsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.replicas.await = func(_ context.Context, a []replica.Appended) []error {
			time.Sleep(3 * time.Second)
			return make([]error, len(a))
		}
		idle, consumer, producer := ts.pipe("PLAINTEXT"), ts.conn(t), ts.conn(t)
		var done sync.WaitGroup
		start := time.Now()
		done.Go(func() {
			_, err := io.ReadAll(idle)
			if at := time.Since(start); err != nil || at != time.Second {
				t.Errorf("idle connection ended after %s with %v", at, err)
			}
		})
		done.Go(func() {
			req := fetchOf("foo", 7, 1, 0)
			req.MaxWaitMillis = 50_000
			req.SetVersion(12)
			resp, err := consumer.Request(context.Background(), req)
			at := time.Since(start)
			if err != nil || at != time.Second || resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("fetch ended after %s with %+v, %v", at, resp, err)
			}
		})
		done.Go(func() {
			req := produceTo("foo", 0, -1, batchOf(t, recordbatch.BuildOptions{}, "a"))
			req.SetVersion(9)
			if _, err := producer.Request(context.Background(), req); err != nil {
				t.Error(err)
			}
			if _, err := producer.Request(context.Background(), req); err == nil {
				t.Error("a request after Shutdown was answered")
			}
		})
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := ts.Shutdown(ctx); err != nil || time.Since(start) != 3*time.Second {
			t.Errorf("shut down after %s with %v", time.Since(start), err)
		}
		done.Wait()
		late := ts.pipe("PLAINTEXT")
		if b, err := io.ReadAll(late); len(b) > 0 || err != nil {
			t.Errorf("a connection after Shutdown got %x, %v", b, err)
		}
	})
}

// Shutdown closes the remaining connections at its deadline.
func TestShutdownEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.replicas.await = func(ctx context.Context, _ []replica.Appended) []error {
			<-ctx.Done()
			return []error{ctx.Err()}
		}
		producer := ts.conn(t)
		go func() {
			req := produceTo("foo", 0, -1, batchOf(t, recordbatch.BuildOptions{}, "a"))
			req.TimeoutMillis = 3_600_000
			req.SetVersion(9)
			_, _ = producer.Request(context.Background(), req)
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		start := time.Now()
		if err := ts.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 2*time.Second {
			t.Fatalf("shut down after %s with %v", time.Since(start), err)
		}
	})
}

func TestServeAfterShutdown(t *testing.T) {
	ts := newTestServer(t, nil)
	if err := ts.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := ts.Serve("PLAINTEXT", l); !errors.Is(err, ErrServerClosed) {
		t.Fatalf("got %v", err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("the listener is open: %v", err)
	}
}

// failingListener fails a few times, as if out of file descriptors, and then returns one connection.
type failingListener struct {
	net.Listener
	failures int
	conn     net.Conn
	closed   chan struct{}
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, errors.New("too many open files")
	}
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

func (l *failingListener) Close() error {
	close(l.closed)
	return nil
}

func (l *failingListener) Addr() net.Addr { return &net.UnixAddr{Name: "test"} }

// Running out of file descriptors must not stop the listener.
func TestAcceptErrorsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		client, server := net.Pipe()
		l := &failingListener{failures: 10, conn: server, closed: make(chan struct{})}
		served := make(chan error)
		go func() { served <- ts.Serve("PLAINTEXT", l) }()
		writeRaw(t, client, 18, 0, 1, "c", nil)
		readRaw(t, client, kmsg.NewPtrApiVersionsResponse(), 1)
		if err := ts.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Fatalf("Serve returned %v", err)
		}
	})
}
