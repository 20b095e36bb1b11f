package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/skiffmq/skiff/internal/connlimit"
)

// waitingMax limits the connections that are idle or slow. Probes and scrapes need only a few.
const waitingMax = 64

// connLimiter limits the connections on which the server is waiting for the client. A connection does not count while
// its handler runs.
type connLimiter struct{ waiting *connlimit.Queue }

func newConnLimiter() *connLimiter {
	return &connLimiter{waiting: connlimit.NewQueue(connlimit.Limits{Total: waitingMax})}
}

// connKey is the key of a request's connection in its context.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// track is the server's ConnState hook.
func (d *connLimiter) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew, http.StateIdle:
		d.wait(conn)
	case http.StateClosed, http.StateHijacked:
		d.waiting.Remove(conn)
	case http.StateActive: // still waiting: the rest of the request may arrive slowly
	}
}

// wait marks a connection as waiting. If there are too many, it closes an old one.
func (d *connLimiter) wait(conn net.Conn) {
	d.waiting.Remove(conn)
	if old := d.waiting.Add(conn, false); old != nil {
		if encrypted, ok := old.(*tls.Conn); ok {
			old = encrypted.NetConn() // the closing alert could block
		}
		_ = old.Close() // this also stops the connection's goroutine
	}
}

// buffer runs the handler to completion before it sends the response. Otherwise four slow readers could occupy all
// slots of the metrics handler.
func (d *connLimiter) buffer(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(net.Conn)
		if !ok {
			next.ServeHTTP(w, r)
			return
		}
		d.waiting.Remove(conn)
		a := &bufferedResponse{sent: w, code: http.StatusOK}
		next.ServeHTTP(a, r)
		d.wait(conn)
		w.Header().Set("Content-Length", strconv.Itoa(a.body.Len()))
		w.WriteHeader(a.code)
		_, _ = w.Write(a.body.Bytes()) // an error means that the client has disconnected
	})
}

// bufferedResponse is an http.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	// sent is the response to the client.
	sent http.ResponseWriter
	code int
	body bytes.Buffer
}

// SetWriteDeadline lets a profile take longer than writeTimeout; see [http.ResponseController].
func (c *bufferedResponse) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(c.sent).SetWriteDeadline(t)
}

func (c *bufferedResponse) Header() http.Header         { return c.sent.Header() }
func (c *bufferedResponse) WriteHeader(code int)        { c.code = code }
func (c *bufferedResponse) Write(p []byte) (int, error) { return c.body.Write(p) }
