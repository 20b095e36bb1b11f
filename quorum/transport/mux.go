package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/connlimit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

const (
	// waitingMax limits the connections that have not yet completed a Raft handshake or made a gRPC call. It has
	// room for all brokers of a large cluster, because they can start at the same moment
	// (docs/internals/design/limits.md#connections).
	waitingMax = 2048
	// waitingReserved is the part of waitingMax that is reserved for hosts that already have a connection in use.
	waitingReserved = 32
	// connectionsPerHostMax limits the connections in use from one host, and also its waiting ones. A broker needs one.
	connectionsPerHostMax = 512
	// acceptRetryMax bounds the pause after a failed Accept (too many open files).
	acceptRetryMax = time.Second
)

// Mux serves Raft, gRPC and Kafka's protocol on one listener. It routes each connection by its first bytes, or by ALPN
// under TLS. Close also closes the routed connections, so that peers notice at once that the node has stopped.
type Mux struct {
	listener net.Listener
	logger   hclog.Logger
	tls      *tlsfiles.Store // nil without TLS
	audit    *access.Audit

	// A connection is in waiting until it is in use. If it is still restricted after its TLS handshake, it moves to
	// restricted.
	waiting, restricted *connlimit.Queue

	grpc  atomic.Pointer[subListener]
	raft  atomic.Pointer[func(net.Conn) error]
	kafka atomic.Pointer[func(net.Conn)]

	closed chan struct{}
	wg     sync.WaitGroup // the sniffing goroutines

	mu    sync.Mutex
	conns map[*muxConn]struct{} // guarded by mu; nil once closed
	inUse map[string]int        // connections in use, by host; guarded by mu

	limited loglimit.Logger // for events that any peer can trigger
}

// NewMux returns a Mux that owns listener. It closes Raft connections until HandleRaft is called, and gRPC connections
// until GRPC is called.
func NewMux(listener net.Listener, logger hclog.Logger) *Mux {
	return &Mux{
		listener: listener, logger: logger,
		limited:    loglimit.New(logger, loglimit.DefaultInterval),
		waiting:    connlimit.NewQueue(connlimit.Limits{Total: waitingMax, Reserved: waitingReserved, PerHost: connectionsPerHostMax}),
		restricted: connlimit.NewQueue(connlimit.Limits{Total: restrictedMax, Reserved: waitingReserved}),
		closed:     make(chan struct{}),
		conns:      make(map[*muxConn]struct{}),
		inUse:      make(map[string]int),
	}
}

// HandleRaft sets the handler for Raft connections. The handler owns the connection, and the Mux logs its error.
func (m *Mux) HandleRaft(handler func(net.Conn) error) { m.raft.Store(&handler) }

// HandleKafka sets the handler for connections that use Kafka's protocol. The handler must set its own deadlines, and
// must return when the connection is closed. The Mux closes the connection afterwards.
func (m *Mux) HandleKafka(handler func(net.Conn)) { m.kafka.Store(&handler) }

// GRPC returns a listener that receives all future gRPC connections. Existing connections stay with their server.
func (m *Mux) GRPC() net.Listener {
	h := &subListener{conns: make(chan net.Conn), closed: make(chan struct{}), addr: m.listener.Addr()}
	m.grpc.Store(h)
	return h
}

// Addr is the address that the mux listens on.
func (m *Mux) Addr() net.Addr { return m.listener.Addr() }

// Serve accepts until the mux is closed; then it returns nil.
func (m *Mux) Serve() error {
	pause := time.Duration(0)
	for {
		conn, err := m.listener.Accept()
		if err != nil {
			if m.isClosed() {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept on %s: %w", m.listener.Addr(), err)
			}
			pause = min(max(2*pause, 5*time.Millisecond), acceptRetryMax)
			m.logger.Error("cannot accept a connection", "error", err, "retry_in", pause.String())
			if !m.wait(pause) {
				return nil
			}
			continue
		}
		pause = 0
		m.startRouting(conn)
	}
}

// wait sleeps for d. It returns false if the Mux is closed first.
func (m *Mux) wait(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-m.closed:
		return false
	}
}

// startRouting routes conn on a new goroutine.
func (m *Mux) startRouting(conn net.Conn) {
	tracked := m.track(conn)
	if tracked == nil {
		conn.Close()
		return
	}
	m.enqueue(m.waiting, tracked)
	go func() {
		defer m.wg.Done()
		m.route(tracked)
	}()
}

// enqueue adds conn to q. If q is full, it closes an old connection.
func (m *Mux) enqueue(q *connlimit.Queue, conn *muxConn) {
	if old := q.Add(conn, conn.known); old != nil {
		old.Close()
		m.limited.Warn("too many unused connections, closed an old one", "address", old.RemoteAddr().String())
	}
}

func (m *Mux) dequeue(conn *muxConn) {
	m.waiting.Remove(conn)
	m.restricted.Remove(conn)
}

// route reads the first bytes and hands the connection over, or closes it.
func (m *Mux) route(conn *muxConn) {
	head, err := conn.sniff()
	if err != nil {
		conn.Close()
		return // a port scan, a health check, or a peer that gave up
	}
	switch k := classify(head); {
	case k == kindTLS && m.tls != nil:
		m.routeTLS(conn)
	case (k == kindGRPC || k == kindRaft || k == kindKafka) && m.requiresTLS():
		m.refusePlaintext(conn, k)
	case k == kindGRPC:
		m.routeGRPC(conn)
	case k == kindRaft:
		m.routeRaft(conn)
	case k == kindKafka:
		m.routeKafka(conn)
	default:
		m.limited.Warn(k.description(), "address", conn.RemoteAddr().String())
		m.reject(conn, k)
	}
}

// reject sends an error in the client's own protocol, if possible, and closes the connection. The deadline from sniff
// bounds the write.
func (m *Mux) reject(conn net.Conn, k kind) {
	if response := k.errorResponse(); response != nil {
		conn.Write(response) //nolint:errcheck // a courtesy; the connection is closed either way
	}
	conn.Close()
}

func (m *Mux) routeGRPC(conn *muxConn) {
	h := m.grpc.Load()
	if h == nil || conn.SetDeadline(time.Time{}) != nil || !h.deliver(conn.stream(), m.closed) {
		conn.stream().Close()
	}
}

func (m *Mux) routeRaft(conn *muxConn) {
	handler := m.raft.Load()
	if handler == nil {
		conn.stream().Close()
		return
	}
	err := (*handler)(conn.stream())
	var refused *RefusedError
	switch {
	case err == nil:
		conn.use()
	case errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF):
	case errors.As(err, &refused):
		m.limited.WarnKind(refused.Result.String(), "refused a Raft connection", "peer", refused.Peer.String(),
			"address", conn.RemoteAddr(), "result", refused.Result.String(), "reason", refused.Reason)
	default:
		m.limited.Warn("a Raft handshake failed", "error", err, "address", conn.RemoteAddr().String())
	}
}

// routeKafka closes the connection if there is no handler. A client then tries its next bootstrap address.
func (m *Mux) routeKafka(conn net.Conn) {
	defer conn.Close()
	if handler := m.kafka.Load(); handler != nil {
		(*handler)(conn)
		return
	}
	m.limited.Warn("a Kafka client connected to the quorum port of a node that is not a member",
		"address", conn.RemoteAddr().String())
}

// Close closes the listener and every connection that was accepted, and waits for the sniffing goroutines.
func (m *Mux) Close() error {
	m.mu.Lock()
	conns := m.conns
	m.conns = nil
	m.mu.Unlock()
	if conns == nil {
		return nil
	}
	close(m.closed)
	err := m.listener.Close()
	for conn := range conns {
		conn.Conn.Close()
	}
	m.wg.Wait()
	return err
}

func (m *Mux) isClosed() bool {
	select {
	case <-m.closed:
		return true
	default:
		return false
	}
}

// track registers conn, or returns nil if the Mux is closed. wg.Add happens under mu so that it cannot race with the
// Wait in Close.
func (m *Mux) track(conn net.Conn) *muxConn {
	tracked := &muxConn{Conn: conn, mux: m, host: connlimit.Host(conn.RemoteAddr())}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		return nil
	}
	m.conns[tracked] = struct{}{}
	m.wg.Add(1)
	tracked.known = m.inUse[tracked.host] > 0
	return tracked
}

func (m *Mux) untrack(conn *muxConn) {
	m.dequeue(conn)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, conn)
	if !conn.used {
		return
	}
	conn.used = false
	if m.inUse[conn.host]--; m.inUse[conn.host] == 0 {
		delete(m.inUse, conn.host)
	}
}

// use counts conn as in use. It returns false if the host has reached connectionsPerHostMax.
func (m *Mux) use(conn *muxConn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, open := m.conns[conn]; !open || conn.used {
		return true
	}
	if m.inUse[conn.host] >= connectionsPerHostMax {
		return false
	}
	conn.used = true
	m.inUse[conn.host]++
	return true
}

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
