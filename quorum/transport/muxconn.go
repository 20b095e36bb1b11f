package transport

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// muxConn is a connection that gives its first bytes again, and that the mux knows until it is closed.
type muxConn struct {
	net.Conn
	mux  *Mux
	host string
	head []byte // bytes read by sniff and not yet read again; owned by the reader

	used    bool        // counted in the mux's inUse; guarded by the mux's mu
	counted atomic.Bool // a request came; spares further ones the mux's mu
}

// sniff reads the first bytes within the handshake's time. The deadline stays set: who takes the connection clears it.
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

// Read gives the sniffed bytes first.
func (c *muxConn) Read(p []byte) (int, error) {
	if len(c.head) > 0 {
		n := copy(p, c.head)
		c.head = c.head[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// Close closes the connection and makes the mux forget it.
func (c *muxConn) Close() error {
	c.mux.untrack(c)
	return c.Conn.Close()
}

// use notes that a request came on the connection, so that it waits no longer.
func (c *muxConn) use() {
	if c.counted.Swap(true) {
		return
	}
	c.mux.waiting.Remove(c)
	if !c.mux.use(c) {
		c.mux.limited.Warn("too many connections from one address; the newest one was closed", "remote", c.RemoteAddr().String())
		c.Close()
	}
}

// RemoteAddr returns the peer's address. gRPC hands it to each call, which is how a call finds its connection.
func (c *muxConn) RemoteAddr() net.Addr { return callerAddr{Addr: c.Conn.RemoteAddr(), conn: c} }

// callerAddr is the address of a peer, with its connection.
type callerAddr struct {
	net.Addr
	conn *muxConn
}

// Called notes that a gRPC call came from the address.
func (a callerAddr) Called() { a.conn.use() }
