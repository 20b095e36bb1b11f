package tlsfiles

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/skiffmq/skiff/internal/principal"
)

// The ALPN names of the two protocols on the quorum port.
const (
	ProtocolRaft = "skiff-raft/1"
	ProtocolGRPC = "h2"
)

// unverifiedMax bounds the addresses that [Store.UnverifiedServers] counts (I20).
const unverifiedMax = 256

// DialFunc connects to host:port.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

// QuorumDialer returns a function that connects to a quorum port with dial, and adds TLS. If dial is nil it uses TCP.
// If s is nil the connection stays plaintext.
//
// gRPC clients pass the result to grpc.WithContextDialer, with insecure credentials. gRPC's own credentials cannot dial
// again, which [Config.Optional] needs for a peer without TLS.
func (s *Store) QuorumDialer(dial DialFunc, protocol string) DialFunc {
	return s.dialer(dial, protocol, func(server principal.Peer) error {
		return s.NodePolicy().CheckServer(server, principal.Controller, principal.AnyID)
	})
}

// PeerDialer is QuorumDialer for the gRPC calls of one quorum node to another. A response can make the calling node
// shut down, so a matching host name is not enough: the server must be allowed to act as a controller.
func (s *Store) PeerDialer(dial DialFunc) DialFunc {
	return s.dialer(dial, ProtocolGRPC, func(server principal.Peer) error {
		return s.NodePolicy().Check(server, principal.Controller, principal.AnyID, false)
	})
}

func (s *Store) dialer(dial DialFunc, protocol string, check func(server principal.Peer) error) DialFunc {
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	if s == nil {
		return dial
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		raw, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		conn, err := s.Connect(ctx, raw, address, protocol)
		if err != nil {
			raw.Close()
			// A plaintext port sends an alert and closes. A timeout is no reason to give up TLS.
			if s.config.Optional && (IsAlert(err) || errors.Is(err, syscall.ECONNRESET)) {
				return dial(ctx, address)
			}
			return nil, err
		}
		if err := s.checkQuorumNode(conn, address, protocol, check); err != nil {
			conn.Close()
			return nil, err
		}
		if protocol == ProtocolGRPC {
			return awaitServer(ctx, conn)
		}
		return conn, nil
	}
}

func (s *Store) checkQuorumNode(conn *Conn, address, protocol string, check func(principal.Peer) error) error {
	if conn.ConnectionState().NegotiatedProtocol != protocol {
		return fmt.Errorf("this is not a quorum node, because it does not offer the ALPN protocol %s; is it the address of a broker?", protocol)
	}
	return s.RecordServer(address, protocol, cmp.Or(conn.Unverified, check(conn.Peer)))
}

// RecordServer takes the result of checking a server's certificate, and normally returns it unchanged. With
// [Config.Optional] it returns nil, logs any problem and counts it in [Store.UnverifiedServers].
func (s *Store) RecordServer(address, protocol string, problem error) error {
	if !s.config.Optional {
		return problem
	}
	s.mu.Lock()
	if key := protocol + " " + address; problem == nil {
		delete(s.unverified, key)
	} else if len(s.unverified) < unverifiedMax {
		s.unverified[key] = struct{}{}
	}
	s.mu.Unlock()
	if problem != nil {
		s.limited.Warn("controller.tls=required would reject an outgoing connection", "address", address, "error", problem)
	}
	return nil
}

// UnverifiedServers counts the pairs of address and protocol whose latest connection had a problem that only
// [Config.Optional] let pass.
func (s *Store) UnverifiedServers() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.unverified)
}

// awaitServer waits for the settings that a gRPC server sends first, because a rejection of our certificate arrives in
// their place. gRPC would write before it reads, and might report only a broken pipe.
func awaitServer(ctx context.Context, conn *Conn) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	reader := bufio.NewReader(conn)
	_, err := reader.Peek(1)
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, Explain(err)
	}
	return bufferedConn{conn, reader}, nil
}

type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
