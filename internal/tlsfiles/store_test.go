package tlsfiles

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/principal"
)

var broker = pki.Broker(1, "b1")

// open returns the store of a node that has a certificate from ca, and trusts it.
func open(t *testing.T, ca *pkitest.CA, changes ...func(*x509.Certificate)) *Store {
	t.Helper()
	f := ca.Write(t.TempDir(), ca.Issue(broker, changes...))
	s, err := Open(Config{
		Key: Source{File: f.Key}, Chain: Source{File: f.Cert}, Trust: Source{File: f.CA},
		ClientAuth: tls.RequireAndVerifyClientCert, BetweenNodes: true,
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func replace(t *testing.T, source Source, parts ...[]byte) {
	t.Helper()
	wantError(t, os.WriteFile(source.File, slices.Concat(parts...), 0o600), "")
}

// connect runs a handshake over TCP. The error is the dialer's, up to its first read.
func connect(t *testing.T, from, to *Store, host string) (dialed, accepted *Conn, err error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	wantError(t, err, "")
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	wantError(t, err, "")
	far, err := l.Accept()
	wantError(t, err, "")
	t.Cleanup(func() { near.Close(); far.Close() })
	wantError(t, near.SetDeadline(time.Now().Add(time.Minute)), "")
	done := make(chan *Conn)
	go func() {
		conn, err := to.Accept(t.Context(), far)
		if err == nil {
			_, _ = conn.Write([]byte{1}) // the dialer reports a failure
		}
		done <- conn
	}()
	if dialed, err = from.Connect(t.Context(), near, host+":1"); err == nil {
		_, err = dialed.Read(make([]byte, 1))
	}
	return dialed, <-done, Explain(err)
}

func TestSkippingTheHostCheckStillVerifiesTheChain(t *testing.T) {
	ca := pkitest.New(t)
	client, server := open(t, ca), open(t, ca)
	_, _, err := connect(t, client, server, "other")
	wantError(t, err, "valid for b1, not other")
	client.config.SkipHostCheck = true
	_, _, err = connect(t, client, server, "other")
	wantError(t, err, "")
	_, _, err = connect(t, client, open(t, pkitest.New(t)), "b1")
	wantError(t, err, "unknown authority")
}

func TestARequestedCertificateMustBeValid(t *testing.T) {
	ca := pkitest.New(t)
	server := open(t, ca)
	server.config.ClientAuth = tls.VerifyClientCertIfGiven
	without, _ := Open(Config{Trust: server.config.Trust}, nil)
	if _, conn, err := connect(t, without, server, "b1"); err != nil || conn.Peer.Principal != principal.Anonymous {
		t.Errorf("without a certificate: %v", err)
	}
	other := open(t, pkitest.New(t)).config
	foreign, _ := Open(Config{Key: other.Key, Chain: other.Chain, Trust: server.config.Trust}, nil)
	_, _, err := connect(t, foreign, server, "b1")
	wantError(t, err, "the peer refused our certificate")

	server.config.Rules, _ = principal.ParseRules("RULE:CN=alice/alice/")
	_, _, err = connect(t, open(t, ca), server, "b1")
	wantError(t, err, "the peer refused our certificate")
}

func TestClientsAreNeverCheckedAgainstTheSystemsRoots(t *testing.T) {
	_, err := Open(Config{ClientAuth: tls.VerifyClientCertIfGiven}, nil)
	wantError(t, err, "without a CA")
}

func TestABadReloadKeepsThePreviousCertificate(t *testing.T) {
	ca := pkitest.New(t)
	s := open(t, ca)
	before := s.current.Load()
	for want, pair := range map[string]*pki.KeyPair{
		"expired":            ca.Issue(broker, pkitest.Expired),
		"clientAuth":         ca.Issue(broker, pkitest.ServerOnly),
		"first add its CA":   pkitest.New(t).Issue(broker),
		"lacks the node":     ca.Issue(pki.Broker(2, "b1")),
		"lacks the name b1":  ca.Issue(pki.Broker(1, "b2")),
		"subject changes":    ca.Issue(broker, func(c *x509.Certificate) { c.Subject.CommonName = "x" }),
		"belongs to the key": {CertPEM: ca.Issue(broker).CertPEM, KeyPEM: ca.Issue(broker).KeyPEM},
		"incomplete":         {CertPEM: ca.CertPEM[:100], KeyPEM: ca.KeyPEM},
		"not PEM":            {},
	} {
		ca.Write(filepath.Dir(s.config.Key.File), pair)
		if wantError(t, s.Reload(), want); s.current.Load() != before {
			t.Fatalf("%s: the files are in use", want)
		}
	}
}

// The three steps of docs/operate/security.md. A new connection works after each one, on either side.
func TestChangingTheCAClosesOnlyConnectionsOfTheOldOne(t *testing.T) {
	old, next := pkitest.New(t), pkitest.New(t)
	client, server := open(t, old), open(t, old)
	each := func(change func(c Config)) (dialed *Conn) {
		for _, s := range []*Store{client, server} {
			change(s.config)
			wantError(t, s.Reload(), "")
			var err error
			if dialed, _, err = connect(t, client, server, "b1"); err != nil {
				t.Fatal(err)
			}
		}
		return dialed
	}
	ofOld := each(func(c Config) { replace(t, c.Trust, old.CertPEM, next.CertPEM) })
	ofNext := each(func(c Config) {
		pair := next.Issue(broker)
		replace(t, c.Key, pair.KeyPEM)
		replace(t, c.Chain, pair.CertPEM)
	})
	if status := server.Status(); len(status.TrustedCAs) != 2 || status.SignedBy != status.TrustedCAs[1].Fingerprint {
		t.Errorf("status: %+v", status)
	}
	each(func(c Config) { replace(t, c.Trust, next.CertPEM) })
	_, err := ofOld.Write([]byte{1})
	wantError(t, err, "closed")
	_, err = ofNext.Write([]byte{1})
	wantError(t, err, "")
	if len(server.conns) != 4 {
		t.Errorf("the server has %d connections, want the 4 that were made with the client's new certificate",
			len(server.conns))
	}
}

func TestWatchReloadsByIntervalAndSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := pkitest.New(t)
		s := open(t, ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(ExpiryWarning - time.Hour) })
		var log bytes.Buffer
		s.logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		signals := make(chan os.Signal)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.Watch(ctx, signals)

		replace(t, s.config.Key)
		time.Sleep(3*defaultReloadInterval + time.Second)
		if status := s.Status(); status.ReloadFailures != 3 || status.ReloadError == "" {
			t.Errorf("with an empty key file: %+v", status)
		}
		pair := ca.Issue(broker)
		ca.Write(filepath.Dir(s.config.Key.File), pair)
		signals <- syscall.SIGHUP
		synctest.Wait()
		if status := s.Status(); !status.Expires.Equal(pair.TLS.Leaf.NotAfter) || status.ReloadError != "" {
			t.Errorf("after the signal: %+v", status)
		}
		for _, line := range []string{"expires soon", "reload failed", "reloaded"} {
			if strings.Count(log.String(), line) != 1 {
				t.Errorf("want one line with %q:\n%s", line, &log)
			}
		}
	})
}

// slowKey counts its signatures, each of which takes a second.
type slowKey struct {
	crypto.Signer
	started atomic.Int32
}

func (k *slowKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	k.started.Add(1)
	time.Sleep(time.Second)
	return nil, nil
}

func TestConcurrentSignaturesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := new(slowKey)
		signer := newBoundedSigner(key)
		for range 2 * cap(signer.slots) {
			go func() { _, _ = signer.Sign(nil, nil, nil) }()
		}
		synctest.Wait()
		if n := int(key.started.Load()); n != cap(signer.slots) {
			t.Errorf("%d signatures run, want %d", n, cap(signer.slots))
		}
		time.Sleep(time.Minute)
	})
}
