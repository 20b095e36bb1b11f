package transport

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// muxConn is an accepted connection. It replays the bytes that were read to detect its protocol.
type muxConn struct {
	net.Conn
	mux   *Mux
	host  string
	known bool   // the host had a connection in use when this one was accepted
	head  []byte // bytes read by sniff and not yet read again; owned by the reader

	used    bool        // counted in the mux's inUse; guarded by the mux's mu
	counted atomic.Bool // set by the first request, so that later ones skip the mux's lock

	secure     atomic.Pointer[tlsfiles.Conn] // set after a TLS handshake
	unverified atomic.Bool                   // controller.tls=required would have rejected the peer or one of its calls
	calls      atomic.Int32                  // running calls that began while the connection was restricted
	received   int                           // bytes read while the connection was restricted; owned by the reader
}

// stream returns the connection that carries the protocol's plain bytes.
func (c *muxConn) stream() net.Conn {
	if secure := c.secure.Load(); secure != nil {
		return secure
	}
	return c
}

// restricted reports whether restrictedBytesMax and restrictedCallsMax apply.
func (c *muxConn) restricted() bool { return !c.counted.Load() && c.mux.requiresTLS() }

func (c *muxConn) reportUnverified(problem error) {
	c.unverified.Store(true)
	c.mux.limited.Warn("controller.tls=required would reject an incoming connection",
		"address", c.RemoteAddr().String(), "error", problem)
}

// sniff reads the first bytes within handshakeTimeout. The next owner of the connection must clear the deadline.
func (c *muxConn) sniff() (head [sniffBytes]byte, err error) {
	if err := c.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return head, err
	}
	if _, err := io.ReadFull(c.Conn, head[:]); err != nil {
		return head, err
	}
	c.head = append([]byte(nil), head[:]...)
	return head, nil
}

// Read returns the sniffed bytes first.
func (c *muxConn) Read(p []byte) (int, error) {
	if len(c.head) > 0 {
		n := copy(p, c.head)
		c.head = c.head[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p)
	if c.restricted() {
		if c.received += n; c.received > restrictedBytesMax || c.received > handshakeBytesMax && c.secure.Load() == nil {
			c.mux.limited.Warn("closed a connection that sent too much",
				"address", c.RemoteAddr().String(), "error", errRestricted)
			return 0, errRestricted
		}
	}
	return n, err
}

// Close closes the connection and removes it from the Mux.
func (c *muxConn) Close() error {
	c.mux.untrack(c)
	return c.Conn.Close()
}

// use marks the connection as in use, which protects it from being evicted by new connections.
func (c *muxConn) use() {
	if c.counted.Swap(true) {
		return
	}
	c.mux.dequeue(c)
	if !c.mux.use(c) {
		c.mux.limited.Warn("too many connections from one host, closed the newest", "address", c.RemoteAddr().String())
		c.Close()
	}
}

// RemoteAddr returns a callerAddr. gRPC passes this value to handlers, which have no other access to their connection.
func (c *muxConn) RemoteAddr() net.Addr { return callerAddr{Addr: c.Conn.RemoteAddr(), conn: c} }

// callerAddr is the address of a peer, with its connection.
type callerAddr struct {
	net.Addr
	conn *muxConn
}

// Called marks the connection as in use, which lifts its restrictions.
func (a callerAddr) Called() { a.conn.use() }

// CallStarted counts a gRPC call until its context ends. It closes a restricted connection that has too many.
func (a callerAddr) CallStarted(ctx context.Context) {
	if !a.conn.restricted() {
		return
	}
	if a.conn.calls.Add(1) > restrictedCallsMax {
		a.conn.mux.limited.Warn("closed a connection with too many calls", "address", a.String())
		a.conn.Close()
	}
	context.AfterFunc(ctx, func() { a.conn.calls.Add(-1) })
}

// Peer returns the holder of the connection's certificate, and false if there is no verified one.
func (a callerAddr) Peer() (principal.Peer, bool) {
	if secure := a.conn.secure.Load(); secure != nil && secure.Unverified == nil {
		return secure.Peer, true
	}
	return principal.Peer{}, false
}

// ReportUnverified records that controller.tls=required would have rejected a call.
func (a callerAddr) ReportUnverified(problem error) { a.conn.reportUnverified(problem) }

// ActsAsNode keeps the connection open after its certificate has expired.
func (a callerAddr) ActsAsNode() {
	if secure := a.conn.secure.Load(); secure != nil {
		secure.KeepAfterExpiry()
	}
}
