package transport

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
)

// watchedConn calls the OnLost callback once when the peer closes the connection. Raft always has a read pending on
// accepted connections, so the death of a peer process is noticed immediately.
type watchedConn struct {
	net.Conn
	layer *Layer
	peer  PeerID
	once  sync.Once
}

func (l *Layer) watch(conn net.Conn, peer PeerID) net.Conn {
	return &watchedConn{Conn: conn, layer: l, peer: peer}
}

// Read implements net.Conn.
func (w *watchedConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.checkClosed(err)
	return n, err
}

// errSilenced is returned by a write after Layer.Silence.
var errSilenced = errors.New("this node stopped sending Raft messages after a disk error")

// Write implements net.Conn. After Layer.Silence it closes the connection instead.
func (w *watchedConn) Write(p []byte) (int, error) {
	if w.layer.silenced.Load() {
		return 0, errors.Join(errSilenced, w.Close())
	}
	n, err := w.Conn.Write(p)
	w.checkClosed(err)
	return n, err
}

func (w *watchedConn) checkClosed(err error) {
	if err != nil && closedByPeer(err) {
		w.once.Do(func() { w.layer.lost(w.peer) })
	}
}

// closedByPeer reports whether err means that the peer closed the connection, as opposed to a timeout or a local Close.
// A peer that dies in the middle of a TLS record causes io.ErrUnexpectedEOF.
func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
