package tlsfiles

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/internal/principal"
)

const (
	// HandshakeTimeout bounds [Store.Accept] and [Store.Connect].
	HandshakeTimeout = 10 * time.Second
	// closeTimeout bounds the write of the closing alert. Package tls would wait 5 s for a peer that does not read.
	closeTimeout = 50 * time.Millisecond
)

// Conn is a TLS connection after its handshake. It must be closed with its own Close, which removes it from its store.
type Conn struct {
	*tls.Conn
	// Peer is [principal.Anonymous] if the peer has no verified certificate.
	Peer principal.Peer
	// Unverified is why the handshake would have failed without [Config.Optional], or nil.
	Unverified error

	store *Store
	chain []*x509.Certificate // of the peer; nil unless it was verified
	usage x509.ExtKeyUsage
	// own is the certificate with which this process has dialed. It is nil for an accepted connection.
	own *x509.Certificate
	// expiry is set before the connection is registered in its store. It may be nil.
	expiry *time.Timer
	node   atomic.Bool // see KeepAfterExpiry
}

// Close closes the connection.
func (c *Conn) Close() error {
	c.unregister()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	timer := time.AfterFunc(closeTimeout, func() { _ = c.NetConn().Close() })
	defer timer.Stop()
	return c.Conn.Close()
}

// abort closes the socket without the closing alert, so it does not block. The owner sees the error of its next read.
func (c *Conn) abort() {
	c.unregister()
	_ = c.NetConn().Close()
}

func (c *Conn) unregister() {
	c.store.mu.Lock()
	defer c.store.mu.Unlock()
	delete(c.store.conns, c)
}

func (s *Store) baseConfig(protocols []string) *tls.Config {
	config := &tls.Config{
		MinVersion: cmp.Or(s.config.MinVersion, tls.VersionTLS12), MaxVersion: s.config.MaxVersion,
		CipherSuites: s.config.CipherSuites, NextProtos: protocols, SessionTicketsDisabled: true,
	}
	if config.CipherSuites == nil {
		config.CipherSuites = defaultSuites
	}
	return config
}

// ServerConfig returns a configuration that follows reloads, for a server that does its own handshakes. protocols are
// ALPN names. Prefer [Store.Accept], which also refuses denied certificates, and watches the open connection.
func (s *Store) ServerConfig(protocols ...string) *tls.Config {
	config := s.baseConfig(protocols)
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.serverConfig(s.current.Load(), protocols), nil
	}
	return config
}

func (s *Store) serverConfig(current *credentials, protocols []string) *tls.Config {
	config := s.baseConfig(protocols)
	config.ClientAuth, config.ClientCAs = s.config.ClientAuth, current.roots
	if current.pair.Leaf != nil {
		config.Certificates = []tls.Certificate{current.pair}
	}
	return config
}

// ClientConfig is like [Store.ServerConfig], for connections to host.
func (s *Store) ClientConfig(host string, protocols ...string) *tls.Config {
	config := s.baseConfig(protocols)
	config.ServerName = host
	// The certificate is sent even if the server names other CAs, so that the server can log what is wrong with it.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &s.current.Load().pair, nil }
	// VerifyConnection replaces the built-in check, which can neither follow a reload nor skip only the host name.
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error { return s.verifyServer(state.PeerCertificates, host) }
	return config
}

func (s *Store) verifyServer(chain []*x509.Certificate, host string) error {
	chains, err := s.current.Load().verify(chain, x509.ExtKeyUsageServerAuth)
	if err == nil && !s.config.SkipHostCheck {
		err = checkHost(chains, host)
	}
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// Accept does the server's side of the handshake. A peer that connects and closes without a byte, as probes do, causes
// io.EOF. The handshake fails if the peer sends more than 64 KiB for it. After an error the caller closes raw.
func (s *Store) Accept(ctx context.Context, raw net.Conn, protocols ...string) (*Conn, error) {
	current := s.current.Load()
	config := s.serverConfig(current, protocols)
	if s.config.Optional {
		config.ClientAuth = tls.RequestClientCert
	}
	c := &Conn{store: s, usage: x509.ExtKeyUsageClientAuth}
	config.VerifyConnection = c.identify(func(chain []*x509.Certificate) (principal.Peer, error) {
		if s.config.Optional { // otherwise package tls has verified the chain
			if _, err := current.verify(chain, c.usage); err != nil {
				return principal.Peer{}, err
			}
		}
		if len(chain) == 0 {
			return principal.Peer{Principal: principal.Anonymous}, nil
		}
		return principal.FromCertificate(chain[0], s.config.Rules)
	})
	socket := &limitedConn{Conn: raw}
	c.Conn = tls.Server(socket, config)
	if err := c.handshake(ctx, current); err != nil {
		return nil, err
	}
	socket.unlimited = true
	return c, nil
}

// Connect does the client's side of the handshake on raw, which is connected to address (host:port). After an error the
// caller closes raw.
//
// In TLS 1.3 the client finishes before the server has checked its certificate. So a rejection arrives as the error of
// the first read: pass that to [Explain].
func (s *Store) Connect(ctx context.Context, raw net.Conn, address string, protocols ...string) (*Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	current, config := s.current.Load(), s.ClientConfig(host, protocols...)
	c := &Conn{store: s, usage: x509.ExtKeyUsageServerAuth, own: current.pair.Leaf}
	config.VerifyConnection = c.identify(func(chain []*x509.Certificate) (principal.Peer, error) {
		if err := s.verifyServer(chain, host); err != nil {
			return principal.Peer{}, err
		}
		return s.Holder(chain[0])
	})
	c.Conn = tls.Client(raw, config)
	if err := c.handshake(ctx, current); err != nil {
		return nil, Explain(err)
	}
	return c, nil
}

// identify returns a function for tls.Config.VerifyConnection that stores the result of check in c.
func (c *Conn) identify(check func([]*x509.Certificate) (principal.Peer, error)) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		peer, err := check(state.PeerCertificates)
		if err == nil && len(state.PeerCertificates) > 0 {
			if err = c.store.CheckDenied(peer); err != nil && c.usage == x509.ExtKeyUsageServerAuth {
				err = &tls.CertificateVerificationError{
					UnverifiedCertificates: state.PeerCertificates,
					Err: fmt.Errorf(
						"%w; if a restore has removed it from that list, see docs/operate/recovery.md", err),
				}
			}
		}
		switch {
		case err == nil:
			c.Peer, c.chain = peer, state.PeerCertificates
		case c.store.config.Optional:
			c.Peer, c.Unverified = principal.Peer{Principal: principal.Anonymous}, err
		default:
			return err
		}
		return nil
	}
}

// handshake runs the handshake and registers the connection. before is what the store held when it began.
func (c *Conn) handshake(ctx context.Context, before *credentials) error {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil || len(c.chain) == 0 {
		return err
	}
	c.watchExpiry()
	c.store.mu.Lock()
	c.store.conns[c] = struct{}{}
	c.store.mu.Unlock()
	// A denial or a reload during the handshake has not seen this connection.
	err := c.store.CheckDenied(c.Peer)
	if now := c.store.current.Load(); err == nil && now != before {
		_, err = now.verify(c.chain, c.usage)
	}
	if err != nil {
		_ = c.Close()
	}
	return err
}

// ErrCertificateRefused is wrapped by [Explain] if the peer did not accept this process's certificate.
var ErrCertificateRefused = errors.New("the peer refused our certificate")

// IsAlert reports whether err is a fatal TLS alert from the peer. Package tls does not export the type of alerts.
func IsAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// Explain adds the likely cause to an alert that a dialer has received. It returns other errors unchanged.
func Explain(err error) error {
	switch {
	case !IsAlert(err) || errors.Is(err, ErrCertificateRefused):
		return err
	case strings.Contains(err.Error(), "certificate"):
		return fmt.Errorf("%w: %w", ErrCertificateRefused, err)
	}
	return fmt.Errorf("%w (the port may be plaintext, or have other TLS settings)", err)
}

// reconnectBefore is how long before its old certificate expires a dialer reconnects with the renewed one.
const reconnectBefore = time.Hour

// KeepAfterExpiry marks the peer as a node of the cluster. Its connection then outlives its certificate, with a
// warning, because a forgotten renewal must not stop replication or the quorum
// (docs/internals/design/security.md#expiry).
//
// It does nothing if the certificate is only for clients and has no node name. Its holder may be a super user, who can
// pose as a node.
func (c *Conn) KeepAfterExpiry() {
	if len(c.Peer.Nodes) > 0 || len(c.chain) > 0 && !onlyForClients(c.chain[0]) {
		c.node.Store(true)
	}
}

func onlyForClients(leaf *x509.Certificate) bool {
	usages := leaf.ExtKeyUsage
	return len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) &&
		!slices.Contains(usages, x509.ExtKeyUsageAny)
}

// watchExpiry arranges to close an accepted connection when the client's certificate or its CA expires.
func (c *Conn) watchExpiry() {
	var expires time.Time
	for _, path := range c.ConnectionState().VerifiedChains {
		if end := firstExpiry(path); end.After(expires) {
			expires = end
		}
	}
	if expires.IsZero() {
		return // Config.Optional: the client could as well connect without a certificate
	}
	c.expiry = time.AfterFunc(time.Until(expires), func() {
		fields := []any{"principal", c.Peer.Principal.String(), "address", c.RemoteAddr().String(), "expired", expires.Format(time.RFC3339)}
		if c.node.Load() {
			c.store.limited.Warn("a node's certificate has expired; it keeps this connection, but cannot open another",
				append(fields, "fix", "run `skiff pki renew`, and install the files on that node")...)
			return
		}
		c.store.limited.Warn("closed a connection because the client's certificate has expired", fields...)
		c.abort()
	})
}

func firstExpiry(path []*x509.Certificate) time.Time {
	first := path[0].NotAfter
	for _, certificate := range path[1:] {
		if certificate.NotAfter.Before(first) {
			first = certificate.NotAfter
		}
	}
	return first
}

// closeOutdated closes the dialed connections that were opened with a certificate that is about to expire and has been
// renewed. Their owners reconnect with the new one.
// A connection stays if the server's certificate would now be refused.
func (s *Store) closeOutdated() {
	current := s.current.Load()
	for _, c := range s.openConns() {
		if c.own == nil || c.own.Equal(current.pair.Leaf) || time.Until(c.own.NotAfter) > reconnectBefore {
			continue
		}
		if _, err := current.verify(c.chain, c.usage); err == nil {
			_ = c.Close() // the owner sees the error of its next read
		}
	}
}

// Dial opens a TCP connection to address and does the client's handshake, for a Kafka client library. If the server
// stops during the handshake, the error is a failed dial, which the library retries with another server.
func (s *Store) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	conn, err := (&tls.Dialer{Config: s.ClientConfig(host)}).DialContext(ctx, "tcp", address)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return conn, Explain(err)
}
