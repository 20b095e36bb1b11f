package transport

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
)

// watchedConn is a connection with a peer that tells, once, when the peer's end of it is gone. Raft reads each connection
// that it accepted without a pause, so the end of the peer's process is seen when the system closes its sockets.
type watchedConn struct {
	net.Conn
	layer *Layer
	peer  PeerID
	once  sync.Once
}

// watch gives the connection, and has lost called with the peer when it ends by the peer's side.
func (l *Layer) watch(conn net.Conn, peer PeerID) net.Conn {
	return &watchedConn{Conn: conn, layer: l, peer: peer}
}

// Read reads, and looks at the error.
func (w *watchedConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.checkClosed(err)
	return n, err
}

// errSilenced is returned by a write after Layer.Silence.
var errSilenced = errors.New("this node's disk has failed: it sends nothing to its peers any more")

// Write writes, and looks at the error. After Layer.Silence it closes the connection instead.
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

// closedByPeer tells that the peer ended the connection; a deadline and our own Close do not say so.
func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
