package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// With controller.tls=required, these limits apply to a connection unless it comes from a node or a super user. So the
// connections in their handshake can make the node buffer 64 MiB, and so can those after it (I20).
const (
	// handshakeBytesMax applies to each of waitingMax connections. A chain of four large certificates has about 8 KiB.
	handshakeBytesMax = 32 << 10

	restrictedMax      = 256
	restrictedBytesMax = 256 << 10
	restrictedCallsMax = 32
)

var (
	errTLSRequired = errors.New("the dialed node requires TLS; set controller.tls=required on the dialing node")
	errRestricted  = errors.New("too many bytes from a peer that is neither a node nor a super user")
)

// UseTLS makes the Mux accept TLS, and refuse plaintext unless the store is optional. store may be nil. Call it before
// Serve.
func (m *Mux) UseTLS(store *tlsfiles.Store, audit *access.Audit) { m.tls, m.audit = store, audit }

func (m *Mux) requiresTLS() bool { return m.tls != nil && !m.tls.Optional() }

// InsecurePeers counts the open connections that controller.tls=required would refuse.
func (m *Mux) InsecurePeers() (plaintext, unverified int) {
	if m.tls != nil {
		unverified = m.tls.UnverifiedServers()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for conn := range m.conns {
		switch {
		case conn.unverified.Load():
			unverified++
		case conn.used && conn.secure.Load() == nil:
			plaintext++
		}
	}
	return plaintext, unverified
}

// routeTLS runs the handshake and routes by its ALPN name. The decrypted bytes never select Raft or gRPC, because a web
// page could make a browser with a client certificate send bytes that look like those protocols.
func (m *Mux) routeTLS(conn *muxConn) {
	if conn.SetDeadline(time.Now().Add(tlsfiles.HandshakeTimeout)) != nil {
		conn.Close()
		return
	}
	secure, err := m.tls.Accept(context.Background(), conn, tlsfiles.ProtocolRaft, tlsfiles.ProtocolGRPC)
	if err != nil {
		if !errors.Is(err, net.ErrClosed) && !closedByPeer(err) {
			m.limited.Warn("a TLS handshake failed", "error", err, "address", conn.RemoteAddr().String())
		}
		conn.Close()
		return
	}
	conn.secure.Store(secure)
	if secure.Unverified != nil {
		conn.reportUnverified(secure.Unverified)
	}
	if m.isTrusted(secure.Peer) {
		conn.use() // its first message may exceed restrictedBytesMax
	} else if conn.restricted() {
		m.waiting.Remove(conn)
		m.enqueue(m.restricted, conn)
	}
	switch secure.ConnectionState().NegotiatedProtocol {
	case tlsfiles.ProtocolRaft:
		m.routeRaft(conn)
	case tlsfiles.ProtocolGRPC:
		m.routeGRPC(conn)
	default:
		m.routeWithoutALPN(secure)
	}
}

// routeWithoutALPN accepts Kafka's clients, which send no ALPN name. A browser cannot imitate one: a Kafka request
// begins with a zero byte, and an HTTP request with the name of its method.
func (m *Mux) routeWithoutALPN(secure net.Conn) {
	var head [sniffBytes]byte
	err := secure.SetReadDeadline(time.Now().Add(handshakeTimeout))
	if err == nil {
		_, err = io.ReadFull(secure, head[:])
	}
	if err == nil && classify(head) == kindKafka {
		m.routeKafka(&replayConn{Conn: secure, reader: io.MultiReader(bytes.NewReader(head[:]), secure)})
		return
	}
	m.limited.Warn("a TLS client without ALPN connected to the quorum port; health and metrics are on the admin port",
		"address", secure.RemoteAddr().String())
	_ = secure.SetWriteDeadline(time.Now().Add(handshakeTimeout)) // if this fails, the connection is closed already
	m.reject(secure, kindHTTP)
}

// replayConn is a connection whose first bytes have been read already.
type replayConn struct {
	net.Conn
	reader io.Reader
}

func (c *replayConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// isTrusted reports whether the certificate alone makes the peer a node or a super user.
func (m *Mux) isTrusted(peer principal.Peer) bool {
	policy := m.tls.NodePolicy()
	return policy.IsSuperUser(peer.Principal) || policy.Check(peer, principal.Controller, principal.AnyID, false) == nil ||
		policy.Check(peer, principal.Broker, principal.AnyID, false) == nil
}

// goAwayInsecure is an HTTP/2 GOAWAY frame with the code INADEQUATE_SECURITY. Package client recognises it.
const goAwayInsecure = "\x00\x00\x14\x07\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x0c" + "TLS required"

// refusePlaintext sends "TLS required" as a Raft or gRPC error. The deadline that sniff has set still applies.
func (m *Mux) refusePlaintext(conn *muxConn, k kind) {
	defer conn.Close()
	m.limited.Warn("refused a plaintext connection, because controller.tls=required",
		"address", conn.RemoteAddr().String())
	if k == kindKafka {
		return // a response needs the request's API and version
	}
	response := []byte(goAwayInsecure)
	if k == kindRaft {
		response = Response{Result: Unauthorized, Refusal: errTLSRequired.Error()}.Encode()
	}
	if _, err := conn.Write(response); err == nil {
		_, _ = io.Copy(io.Discard, conn) // closing with unread data would reset the connection before the peer has read
	}
}

// authenticateDialer checks that the certificate of an accepted connection belongs to the node in its preamble.
func authenticateDialer(conn net.Conn, from PeerID) error {
	caller, ok := conn.RemoteAddr().(callerAddr)
	if !ok {
		return nil // not accepted by a Mux
	}
	m := caller.conn.mux
	peer, verified := caller.Peer()
	if !verified && !m.requiresTLS() {
		return nil
	}
	err := m.tls.NodePolicy().Check(peer, principal.Controller, from.NodeID, false)
	if err == nil {
		caller.ActsAsNode()
		return nil
	}
	address, _ := netip.ParseAddrPort(caller.String()) // zero on a test network
	client := authorizer.Client{Principal: peer.Principal.String(), Address: address.Addr()}
	m.audit.Denied(access.Event{Client: client, Request: "Raft", Reason: access.ReasonWrongNode, NotEnforced: !m.requiresTLS()})
	if m.requiresTLS() {
		return err
	}
	caller.ReportUnverified(err)
	return nil
}

// UseTLS makes the layer dial with TLS. store may be nil. Call it before the layer is used.
func (l *Layer) UseTLS(store *tlsfiles.Store) { l.tls = store }

// dialRaft connects for a Raft handshake. Probes use Layer.dial directly, because they send nothing.
func (l *Layer) dialRaft(ctx context.Context, address string) (net.Conn, error) {
	return l.tls.QuorumDialer(l.dial, tlsfiles.ProtocolRaft)(ctx, address)
}

// authenticateAcceptor checks that the certificate of a dialed connection belongs to the node in its response. It must
// run before anything acts on the response, which can stop this node for good.
func (l *Layer) authenticateAcceptor(conn net.Conn, address string, self PeerID) error {
	secure, ok := conn.(*tlsfiles.Conn)
	if !ok {
		return nil
	}
	id := self.NodeID
	if self.IsZero() {
		id = principal.AnyID // only in a rejection
	}
	problem := cmp.Or(secure.Unverified, l.tls.NodePolicy().Check(secure.Peer, principal.Controller, id, false))
	return l.tls.RecordServer(address, tlsfiles.ProtocolRaft, problem)
}
