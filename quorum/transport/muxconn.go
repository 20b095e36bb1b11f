package transport

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// muxConn is an accepted connection. It replays the bytes that were read to detect its protocol.
type muxConn struct {
	net.Conn
	mux  *Mux
	host string
	head []byte // bytes read by sniff and not yet read again; owned by the reader

	used    bool        // counted in the mux's inUse; guarded by the mux's mu
	counted atomic.Bool // set by the first request, so that later ones skip the mux's lock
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
	return c.Conn.Read(p)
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
	c.mux.waiting.Remove(c)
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

// Called marks the connection as in use.
func (a callerAddr) Called() { a.conn.use() }
