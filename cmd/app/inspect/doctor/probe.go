package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/quorum/client"
)

// Kafka's ids of the security protocols with TLS.
const protocolSSL, protocolSASLSSL = 1, 3

// probeBytes exceeds a jumbo frame, so a network that drops large packets drops the probe too.
const probeBytes = 10_000

var errOtherBroker = errors.New("another broker responds there")

// listenerProbe is the result of one connection to an advertised listener.
type listenerProbe struct {
	fsm.Listener
	// clusterID and broker say which broker must respond.
	clusterID string
	broker    int32
	// own is set for the listener that this command's credentials would use.
	own bool
	// local is set if the listener is on this machine.
	local bool
	// connected is set if the port has accepted the connection.
	connected bool
	err       error
	// smallOnly is set if the listener responds to a small request, but not to one of probeBytes.
	smallOnly bool
	// expires is the end of the validity of the listener's certificate. It is zero if that was not seen.
	expires time.Time
	// holder is the holder of that certificate, or zero.
	holder principal.Peer
}

// rejectsClient reports whether the listener works, but does not accept this command's certificate.
func (p listenerProbe) rejectsClient() bool {
	return client.RefusesCertificate(client.DialFailureOf(p.err))
}

// probeBroker connects to every listener of a broker. dialError is the result for the first one with the protocol of
// the credentials, or for the first of all.
func probeBroker(ctx context.Context, cfg inspect.Config, clusterID string, b *fsm.Broker) (probes []listenerProbe, dialError error) {
	if len(b.Listeners) == 0 {
		return nil, errors.New("it has no listener")
	}
	own := cfg.OwnListener(b)
	probes = make([]listenerProbe, len(b.Listeners))
	var all sync.WaitGroup
	for i, l := range b.Listeners {
		p := &probes[i]
		p.Listener, p.own, p.clusterID, p.broker = l, i == own, clusterID, b.ID
		all.Go(func() { probe(ctx, cfg, p) })
	}
	all.Wait()
	if first := probes[max(own, 0)]; !first.rejectsClient() {
		dialError = first.err
	}
	return probes, dialError
}

// probe fills in p. It tries a small request only if a large one fails.
func probe(ctx context.Context, cfg inspect.Config, p *listenerProbe) {
	try := func(size int, within time.Duration) (timedOut bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		if err = probeListener(ctx, cfg, p, size); err != nil && ctx.Err() != nil {
			return true, fmt.Errorf("no response from %s within %s", p.Address(), inspect.HungAfter)
		}
		return false, err
	}
	var timedOut bool
	if timedOut, p.err = try(probeBytes, inspect.HungAfter); !p.dropped() {
		return
	}
	if _, err := try(1, inspect.HungAfter/8); err == nil {
		if p.err = nil; timedOut { // once more, because the broker may only have paused
			p.smallOnly, p.err = try(probeBytes, inspect.HungAfter)
		}
	}
}

// probeListener sends ApiVersions, which needs no login. If a TLS listener wants a certificate that this command lacks,
// it only checks the broker's certificate.
func probeListener(ctx context.Context, cfg inspect.Config, p *listenerProbe, size int) error {
	dial, store := cfg.Dial, cfg.Credentials.BrokerTLS
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	conn, err := dial(ctx, p.Address())
	if err != nil {
		return err
	}
	defer conn.Close()
	p.connected = true
	from, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // invalid on a test network
	to, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	p.local = to.IsValid() && (to.Addr().IsLoopback() || to.Addr() == from.Addr())
	if p.SecurityProtocol == protocolSSL || p.SecurityProtocol == protocolSASLSSL {
		if store == nil {
			return nil
		}
		if conn, err = p.handshake(ctx, store, conn); err != nil || conn == nil {
			return err
		}
	}
	req := &kmsg.ApiVersionsRequest{
		Version: 5, ClientSoftwareName: "skiff", ClientSoftwareVersion: strings.Repeat("0", size),
		ClusterID: &p.clusterID, NodeID: p.broker,
	}
	resp, err := wire.NewConn(conn, wire.Options{ClientID: inspect.DoctorClientID}).Request(ctx, req)
	versions, ok := resp.(*kmsg.ApiVersionsResponse)
	if ok && err == nil && versions.ErrorCode == kerr.RebootstrapRequired.Code {
		return errOtherBroker
	}
	return tlsfiles.Explain(err)
}

// handshake verifies the listener's certificate. Unless the listener is the command's own, it stops without a
// connection or an error if the broker would not accept this command's certificate, because the broker would count a
// failed login.
func (p *listenerProbe) handshake(ctx context.Context, store *tlsfiles.Store, raw net.Conn) (net.Conn, error) {
	settings := store.ClientConfig(p.Host)
	verify, certificate := settings.VerifyConnection, settings.GetClientCertificate
	var invalid error
	stopped := false
	settings.VerifyConnection = func(state tls.ConnectionState) error {
		p.expires, invalid = state.PeerCertificates[0].NotAfter, verify(state)
		p.holder, _ = store.Holder(state.PeerCertificates[0]) // no denial covers a malformed certificate
		if stopped = !p.own && invalid != nil; stopped {
			return raw.Close()
		}
		return invalid
	}
	settings.GetClientCertificate = func(wanted *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		own, err := certificate(wanted)
		if err == nil && !p.own && (len(own.Certificate) == 0 || wanted.SupportsCertificate(own) != nil) {
			stopped, err = true, raw.Close()
		}
		return own, err
	}
	conn := tls.Client(raw, settings)
	if err := conn.HandshakeContext(ctx); !stopped {
		return conn, tlsfiles.Explain(err)
	}
	return nil, tlsfiles.Explain(invalid)
}
