package transport

import (
	"net"
	"sync"
)

// subListener is a net.Listener that receives its connections from the Mux.
type subListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
	addr    net.Addr
}

// deliver passes conn to Accept. It returns false if the listener or stop is closed first.
func (h *subListener) deliver(conn net.Conn, stop <-chan struct{}) bool {
	select {
	case h.conns <- conn:
		return true
	case <-h.closed:
		return false
	case <-stop:
		return false
	}
}

// Accept implements net.Listener.
func (h *subListener) Accept() (net.Conn, error) {
	select {
	case conn := <-h.conns:
		return conn, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close stops Accept; the mux's own listener stays open.
func (h *subListener) Close() error {
	h.closing.Do(func() { close(h.closed) })
	return nil
}

// Addr returns the address of the Mux.
func (h *subListener) Addr() net.Addr { return h.addr }
