package console

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/console/login"
)

// eventStream is an open /events. It keeps what the last events said.
type eventStream struct {
	*httptest.ResponseRecorder
	t *testing.T

	// mu guards the following.
	mu      sync.Mutex
	last    event
	lastAt  time.Time
	changes int
}

func (s *site) listen() *eventStream {
	stream := &eventStream{ResponseRecorder: httptest.NewRecorder(), t: s.t}
	var open sync.WaitGroup
	ctx := s.t.Context()
	open.Go(func() {
		for ctx.Err() == nil { // a browser reconnects too
			s.console.ServeHTTP(stream, httptest.NewRequestWithContext(ctx, http.MethodGet, "/events", nil))
		}
	})
	s.t.Cleanup(open.Wait)
	return stream
}

func (e *eventStream) Write(message []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.lastAt.IsZero() && time.Since(e.lastAt) > beatInterval {
		e.t.Errorf("there was no event for %s", time.Since(e.lastAt))
	}
	_, data, _ := bytes.Cut(message, []byte("data: "))
	err := json.Unmarshal(data, &e.last)
	if e.lastAt = time.Now(); e.last.Changed {
		e.changes++
	}
	return len(message), err
}

func (e *eventStream) read() (last event, changes int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.last, e.changes
}

func (e *eventStream) await(want tone, limit time.Duration) {
	e.t.Helper()
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if last, _ := e.read(); last.Tone == want {
			return
		} else if time.Since(start) > limit {
			e.t.Fatalf("after %s the last event is %+v, want the tone %s", limit, last, want)
		}
	}
}

func TestEventsReportChangesAndAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := brokerdtest.New(t, 1, 1, nil)
		node := cluster.Quorum.Nodes[0]
		cluster.Quorum.Crash(node)
		s := startOn(t, cluster, nil)
		events := s.listen()
		events.await(toneBad, 3*time.Second)
		if r := s.get("/?at=3"); r.Status != http.StatusServiceUnavailable ||
			!strings.Contains(r.Body, `data-address="/?at=3" data-refresh="always"`) {
			t.Errorf("before the first connection: got status %d, want a page that waits for that moment: %s", r.Status, r.Body)
		}
		cluster.Quorum.Start(node)
		events.await(toneOK, 30*time.Second)
		cluster.AwaitReady()

		time.Sleep(20 * time.Second)
		_, before := events.read()
		s.createTopic("orders", 1, 1)
		time.Sleep(2 * eventGap)
		if _, after := events.read(); after == before {
			t.Error("no event reports the new topic")
		}

		cluster.Quorum.Crash(node)
		events.await(toneBad, 3*time.Second)
		if r := s.await("/", "orders"); strings.Contains(r.Text, "Everything works") ||
			!strings.Contains(r.Body, "has been unreachable since") {
			t.Errorf("during the outage: %s", r.Body)
		}
		cluster.Quorum.Start(node)
		events.await(toneOK, 30*time.Second)
	})
}

func TestServeEndsWithOpenStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		network := s.cluster.Quorum.Net
		listener, err := network.Host("web").Listen(9600)
		if err != nil {
			t.Fatal(err)
		}
		c, served := New(s.console.cfg), make(chan error)
		ctx, stop := context.WithCancel(t.Context())
		go func() { served <- c.Serve(ctx, listener, Access{Users: login.Users{Password: consolePassword}}) }()
		browser := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return network.Host("browser").Dial(ctx, address)
		}}
		defer browser.CloseIdleConnections()
		for i := range streamsMax + 1 {
			req := httptest.NewRequest(http.MethodGet, "http://web:9600/events", nil)
			req.Host = "localhost"
			req.SetBasicAuth(login.Admin, consolePassword)
			resp, err := browser.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if refused := resp.StatusCode == http.StatusServiceUnavailable; refused != (i == streamsMax) {
				t.Fatalf("stream %d has the status %d", i, resp.StatusCode)
			}
		}
		stop()
		start := time.Now()
		if err := <-served; err != nil || time.Since(start) > 2*shutdownGrace {
			t.Errorf("Serve returned %v after %s", err, time.Since(start))
		}
	})
}
