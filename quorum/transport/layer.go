package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// handshakeTimeout bounds protocol detection, and the handshake on each side.
const handshakeTimeout = 3 * time.Second

// DialFunc connects to host:port. A nil DialFunc means TCP, with the name resolved at each call.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// Problem describes why a peer cannot be reached.
type Problem struct {
	// Since is the time of the first of the consecutive failures.
	Since time.Time
	// Err is the last failure.
	Err error
}

// Layer implements raft.StreamLayer. It gives Raft only connections whose handshake has succeeded.
type Layer struct {
	gate *Gate
	book *AddressBook
	dial DialFunc
	tls  *tlsfiles.Store // nil without TLS

	accepted chan net.Conn
	closed   chan struct{}
	closing  sync.Once

	// The callbacks are described at OnRefused, OnSuperseded, OnSuccessorHint and OnLost.
	refused    func(map[PeerID]Problem)
	superseded func(Successor)
	hinted     func()
	lost       func(PeerID)
	// silenced is set by Silence.
	silenced atomic.Bool

	mu       sync.Mutex
	problems map[PeerID]Problem // guarded by mu; only members of Raft's configuration are dialed
}

// NewLayer returns a Layer for the node gate.Self.
func NewLayer(gate *Gate, book *AddressBook, dial DialFunc) *Layer {
	if dial == nil {
		dial = dialTCP
	}
	return &Layer{
		gate: gate, book: book, dial: dial, lost: func(PeerID) {},
		accepted: make(chan net.Conn), closed: make(chan struct{}),
		problems: make(map[PeerID]Problem),
	}
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

var _ raft.StreamLayer = (*Layer)(nil)

// OnRefused sets a callback that receives the current Problems after each rejected handshake. It runs on the dialing
// goroutine. Set it before the layer is used.
func (l *Layer) OnRefused(f func(map[PeerID]Problem)) { l.refused = f }

// OnSuperseded sets a callback for each handshake response from a restored quorum that has replaced this node's. It
// runs on the dialing goroutine. Set it before the layer is used.
func (l *Layer) OnSuperseded(f func(Successor)) { l.superseded = f }

// OnSuccessorHint sets a callback for incoming connections that claim to come from a restored quorum. Anyone who can
// reach the port can forge that, so the callback should confirm it with Inquire. It must not block. Set it before the
// layer is used.
func (l *Layer) OnSuccessorHint(f func()) { l.hinted = f }

// OnLost sets a callback for connections that a peer has closed. It must not block. Set it before the layer is used.
func (l *Layer) OnLost(f func(PeerID)) { l.lost = f }

// Silence makes all further writes to peers fail. A node calls it after a disk error, before Raft sees the error.
// hashicorp/raft would report the failed append as a log mismatch, and the leader would move back one entry each time.
// Without a response, the leader resends the same entries.
func (l *Layer) Silence() { l.silenced.Store(true) }

// Admit runs the acceptor's side of the handshake and passes the connection to Raft. On error it closes the connection.
func (l *Layer) Admit(conn net.Conn) error {
	var peer PeerID
	err := AcceptHandshake(conn, func(p Preamble) Response {
		peer = p.From
		l.hint(p.Handshake)
		return l.gate.Check(p)
	})
	if err != nil {
		conn.Close()
		return err
	}
	select {
	case l.accepted <- l.watch(conn, peer):
		return nil
	case <-l.closed:
		conn.Close()
		return net.ErrClosed
	}
}

// AcceptHandshake reads a preamble and sends the response that check returns. It returns nil if the result is Accepted.
// A dialer whose certificate does not match its preamble is rejected without a call of check. It never closes conn.
func AcceptHandshake(conn net.Conn, check func(Preamble) Response) error {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return fmt.Errorf("set handshake deadline: %w", err)
	}
	preamble, err := ReadPreamble(conn)
	if err != nil {
		return err
	}
	var answer Response
	if err := authenticateDialer(conn, preamble.From); err != nil {
		answer = Response{Result: Unauthorized, Refusal: err.Error()}
	} else {
		answer = check(preamble)
	}
	if _, err := conn.Write(answer.Encode()); err != nil {
		return fmt.Errorf("send handshake response to %s: %w", preamble.From, err)
	}
	if answer.Result != Accepted {
		return &RefusedError{Peer: preamble.From, Result: answer.Result, Theirs: preamble.Handshake, Reason: answer.Refusal}
	}
	return conn.SetDeadline(time.Time{})
}

// Accept returns the next connection from Admit.
func (l *Layer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close stops Accept. Raft closes the connections that it has received.
func (l *Layer) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Addr returns the node's identity, which Raft uses as its address.
func (l *Layer) Addr() net.Addr { return peerAddr(l.gate.Self) }

// Dial connects to the peer with the given identity, trying its addresses until a handshake succeeds.
func (l *Layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	peer, err := ParsePeerID(string(address))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stop := l.cancelOnClose(cancel)
	defer stop()
	conn, err := l.dialAny(ctx, peer)
	l.recordDial(peer, err)
	var refused *RefusedError
	if l.refused != nil && errors.As(err, &refused) {
		l.refused(l.Problems())
	}
	return conn, err
}

// cancelOnClose calls cancel if the layer is closed before stop is called.
func (l *Layer) cancelOnClose(cancel context.CancelFunc) (stop func()) {
	done := make(chan struct{})
	go func() {
		select {
		case <-l.closed:
			cancel()
		case <-done:
		}
	}()
	return func() { close(done) }
}

func (l *Layer) dialAny(ctx context.Context, peer PeerID) (net.Conn, error) {
	addresses := l.book.Lookup(peer)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("no address is known for peer %s; set one with --peer %d@host:port", peer, peer.NodeID)
	}
	return FirstOf(ctx, addresses, func(ctx context.Context, address string) (net.Conn, error) {
		return l.dialOne(ctx, peer, address)
	}, func(conn net.Conn) { conn.Close() })
}

// dialOne connects to one address and runs the handshake. ctx bounds both steps.
func (l *Layer) dialOne(ctx context.Context, peer PeerID, address string) (net.Conn, error) {
	conn, err := l.dialRaft(ctx, address)
	if err != nil {
		return nil, err
	}
	giveUp := context.AfterFunc(ctx, func() { conn.Close() })
	err = l.sendHandshake(conn, peer, address)
	if !giveUp() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	l.book.Seen(peer, address)
	return l.watch(conn, peer), nil
}

// sendHandshake runs the dialer's side of the handshake on a connection to address.
func (l *Layer) sendHandshake(conn net.Conn, peer PeerID, address string) error {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return fmt.Errorf("set handshake deadline: %w", err)
	}
	ours, _ := l.gate.Handshake()
	acked := l.gate.Acked.Of(peer)
	preamble := Preamble{Handshake: ours, From: l.gate.Self, To: peer}
	// If the peer has closed the connection, the read below may still find the TLS alert that says why.
	if _, err := conn.Write(preamble.Encode()); err != nil && !closedByPeer(err) {
		return fmt.Errorf("send preamble: %w", err)
	}
	answer, err := ReadResponse(conn)
	if err != nil {
		return fmt.Errorf("read handshake response: %w", tlsfiles.Explain(err))
	}
	if err := l.authenticateAcceptor(conn, address, answer.Self); err != nil {
		return err
	}
	l.checkSuperseded(address, answer)
	if err := checkResponse(peer, answer, acked); err != nil {
		return dialedAt(address, err)
	}
	return conn.SetDeadline(time.Time{})
}

func (l *Layer) recordDial(peer PeerID, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.problems, peer)
		return
	}
	problem, known := l.problems[peer]
	if !known {
		problem.Since = time.Now()
	}
	problem.Err = err
	l.problems[peer] = problem
}

// Problems returns the peers whose last dial failed.
func (l *Layer) Problems() map[PeerID]Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.problems)
}

// KeepProblemsOf forgets the problems of all other peers, which have left the quorum.
func (l *Layer) KeepProblemsOf(members []PeerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.problems, func(p PeerID, _ Problem) bool { return !slices.Contains(members, p) })
}

// Locate dials a peer to learn its current address, which Refuses will then use.
func (l *Layer) Locate(ctx context.Context, peer PeerID) error {
	conn, err := l.dialAny(ctx, peer)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Connect makes a plain connection to an address, without a handshake.
func (l *Layer) Connect(ctx context.Context, address string) (net.Conn, error) {
	return l.dial(ctx, address)
}

// Verify checks that the peer responds at an address that it has announced, and records the address.
func (l *Layer) Verify(ctx context.Context, peer PeerID, address string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn, err := l.dialOne(ctx, peer, address)
	if err != nil {
		return err
	}
	l.book.Announced(peer, address)
	return conn.Close()
}

// Refuses reports whether the peer's last working address returns ECONNREFUSED, which means that its process is gone. A
// timeout does not count. If no address has worked yet, all known addresses must refuse.
func (l *Layer) Refuses(ctx context.Context, peer PeerID) bool {
	addresses := l.book.Lookup(peer)
	if last := l.book.lastSeen(peer); last != "" {
		addresses = []string{last}
	}
	for _, address := range addresses {
		conn, err := l.dial(ctx, address)
		if err == nil {
			conn.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return false
		}
	}
	return len(addresses) > 0
}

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
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
