package daemon

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"strconv"

	"github.com/skiffmq/skiff/connlimit"
)

// waitingMax bounds the connections that send no request, send it slowly, or read the answer slowly. Probes and scrapes need a
// handful.
const waitingMax = 64

// door bounds the waiting connections of the server. A connection does not wait while its answer is computed.
type door struct{ waiting *connlimit.Queue }

func newDoor() *door { return &door{waiting: connlimit.NewQueue(waitingMax, 0)} }

// connKey is the key of a request's connection in its context.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// note follows the connections from open to closed.
func (d *door) note(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew, http.StateIdle:
		d.wait(conn)
	case http.StateClosed, http.StateHijacked:
		d.waiting.Remove(conn)
	case http.StateActive: // its first byte came, and the rest may be slow
	}
}

// wait adds the connection to the waiting ones, and closes an old one if there are too many.
func (d *door) wait(conn net.Conn) {
	d.waiting.Remove(conn)
	if old := d.waiting.Add(conn, false); old != nil {
		_ = old.Close() // the server notices, and ends its goroutine
	}
}

// guard computes the whole answer before any of it is sent, so that a slow reader holds its connection and nothing else.
func (d *door) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(net.Conn)
		if !ok {
			next.ServeHTTP(w, r)
			return
		}
		d.waiting.Remove(conn)
		a := &computed{header: w.Header(), code: http.StatusOK}
		next.ServeHTTP(a, r)
		d.wait(conn)
		w.Header().Set("Content-Length", strconv.Itoa(a.body.Len()))
		w.WriteHeader(a.code)
		_, _ = w.Write(a.body.Bytes()) // an error means that the client has gone
	})
}

// computed is an answer that was not sent yet.
type computed struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (c *computed) Header() http.Header         { return c.header }
func (c *computed) WriteHeader(code int)        { c.code = code }
func (c *computed) Write(p []byte) (int, error) { return c.body.Write(p) }
