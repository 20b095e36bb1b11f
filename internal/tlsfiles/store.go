// Package tlsfiles makes TLS connections from certificate files that may change while the process runs.
//
// [ParseConfig] reads Kafka's ssl.* keys, and [Open] loads the files into a [Store]. Every handshake uses the store's
// current certificate and CAs, on both the accepting and the dialing side. [Store.Reload] replaces them only after the
// new files have passed all checks, so a half-finished renewal does no harm
// (docs/internals/design/security.md#certificates).
//
// Session resumption is off. Connections live long, and a resumed session would skip the check of the certificate.
package tlsfiles

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/principal"
)

const (
	defaultReloadInterval = 30 * time.Second
	// ExpiryWarning is how long before a certificate expires the daily warnings start.
	ExpiryWarning = 30 * 24 * time.Hour
)

// Store holds the current certificate and CAs of one listener or client. It is safe for concurrent use.
type Store struct {
	config  Config
	logger  hclog.Logger
	current atomic.Pointer[credentials]
	// denied is nil before the first [Set.Deny].
	denied atomic.Pointer[principal.DenyList]
	// limited is for events that a peer can trigger.
	limited loglimit.Logger

	mu          sync.Mutex          // guards the following
	conns       map[*Conn]struct{}  // the open connections with a verified certificate
	unverified  map[string]struct{} // see UnverifiedServers
	failures    uint64
	lastFailure string // empty after a successful reload
}

// Open loads the files. It fails if they cannot be read, if key and certificate do not match, or if the certificate is
// not valid now (see [Config.OpensExpired]). logger may be nil.
func Open(config Config, logger hclog.Logger) (*Store, error) {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	logger = logger.With("listener", config.Listener)
	s := &Store{
		config: config, logger: logger, limited: loglimit.New(logger, loglimit.DefaultInterval),
		conns: make(map[*Conn]struct{}), unverified: make(map[string]struct{}),
	}
	f, err := config.read()
	if err != nil {
		return nil, err
	}
	loaded, err := config.load(f)
	if err != nil {
		return nil, err
	}
	if leaf := loaded.pair.Leaf; leaf != nil && time.Now().After(leaf.NotAfter) {
		logger.Warn("the certificate of a listener has expired",
			"expired", leaf.NotAfter.Format(time.RFC3339), "fix", "replace the files; no restart is needed")
	}
	s.config.OpensExpired = false // for the reloads
	s.current.Store(loaded)
	s.logSkipped(loaded)
	return s, nil
}

func (s *Store) logSkipped(loaded *credentials) {
	for _, c := range loaded.skipped {
		s.logger.Warn("certificate skipped", "file", c.source.String(), "subject", c.subject, "reason", c.reason)
	}
}

// Optional returns [Config.Optional].
func (s *Store) Optional() bool { return s.config.Optional }

// AsksForCertificates reports whether [Store.Accept] asks clients for a certificate.
func (s *Store) AsksForCertificates() bool { return s.config.ClientAuth != tls.NoClientCert }

// NodePolicy returns the rules for peers that claim to be nodes. The cluster name comes from the store's certificate.
func (s *Store) NodePolicy() principal.NodePolicy {
	policy := principal.NodePolicy{RequireName: s.config.RequireNodeName, SuperUsers: s.config.SuperUsers}
	if nodes := s.current.Load().nodes; len(nodes) > 0 {
		policy.Cluster = nodes[0].Cluster
	}
	return policy
}

// CheckSelf returns an error if peers with the same settings would not accept the certificate for this node. It
// assumes that a broker has ClusterAction, because only the quorum has the ACLs.
func (s *Store) CheckSelf(role principal.Role, id int32) error {
	leaf := s.current.Load().pair.Leaf
	if leaf == nil {
		return fmt.Errorf("%s %d has no certificate", role, id)
	}
	self, err := principal.FromCertificate(leaf, s.config.Rules)
	if err != nil {
		return err
	}
	return s.NodePolicy().Check(self, role, id, true)
}

// Watch calls Reload at the configured interval and for each signal, until ctx ends. It also warns of expiry.
//
// It polls because file notifications are unreliable here: Kubernetes replaces a symbolic link two levels above the
// file.
func (s *Store) Watch(ctx context.Context, signals <-chan os.Signal) {
	ticker := time.NewTicker(cmp.Or(s.config.ReloadInterval, defaultReloadInterval))
	defer ticker.Stop()
	hourly, daily := loglimit.New(s.logger, time.Hour), loglimit.New(s.logger, 24*time.Hour)
	for {
		if s.config.Optional {
			hourly.Warn("controller.tls=accept gives no protection",
				"fix",
				"set controller.tls=required when skiff_plaintext_peers and skiff_unverified_peers are 0 on all quorum nodes")
		}
		if expires := s.current.Load().status.Expires; !expires.IsZero() && time.Until(expires) < ExpiryWarning {
			daily.Warn("TLS certificate or its CA expires soon", "expires", expires.Format(time.RFC3339),
				"fix", "replace the files, for example with `skiff pki renew`; no restart is needed")
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-signals:
		}
		s.recordReload(s.Reload())
		s.closeOutdated()
	}
}

// Reload reads the files of all stores now, and returns the first error.
func (set Set) Reload() (first error) {
	for _, s := range set {
		err := s.Reload()
		s.recordReload(err)
		first = cmp.Or(first, err)
	}
	return first
}

// recordReload counts every failure, and logs the first of a series.
func (s *Store) recordReload(err error) {
	s.mu.Lock()
	first := s.lastFailure == ""
	s.lastFailure = ""
	if err != nil {
		s.failures++
		s.lastFailure = err.Error()
	}
	s.mu.Unlock()
	if err != nil && first {
		s.logger.Error("TLS reload failed, keeping the previous certificates", "error", err)
	}
}

// Reload reads the files again. After an error the previous certificate and CAs stay in use.
//
// If the CAs have changed, it closes the connections whose peer no longer verifies. Connections live for months, and a
// withdrawn CA would otherwise stay trusted on them.
func (s *Store) Reload() error {
	old := s.current.Load()
	f, err := s.config.read()
	if err != nil || f == old.files {
		return err
	}
	next, err := s.config.load(f)
	if err != nil {
		return err
	}
	if err := s.config.checkSameIdentity(old, next); err != nil {
		return err
	}
	if !s.current.CompareAndSwap(old, next) {
		return nil // a concurrent call was faster
	}
	s.logSkipped(next)
	closed := 0
	if f.trust != old.files.trust {
		closed = s.closeUnverified(next)
	}
	s.logger.Info("TLS certificates reloaded",
		"expires", next.status.Expires.Format(time.RFC3339), "cas", len(next.cas), "closed_connections", closed)
	return nil
}

func (s *Store) openConns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

func (s *Store) closeUnverified(current *credentials) (closed int) {
	for _, c := range s.openConns() {
		if _, err := current.verify(c.chain, c.usage); err != nil {
			_ = c.Close() // the owner sees the error of its next read
			closed++
		}
	}
	return closed
}

// Deny replaces the denials of the cluster's metadata in all stores, and closes the connections that they cover. It
// does not block. The caller must not modify list afterwards.
func (set Set) Deny(list principal.DenyList) {
	for _, s := range set {
		s.denied.Store(&list)
		for _, c := range s.openConns() {
			if err := s.CheckDenied(c.Peer); err != nil {
				s.limited.Warn("closed the connection of a denied certificate", "address", c.RemoteAddr().String(), "error", err)
				c.abort()
			}
		}
	}
}

// CheckDenied returns an error if [Config.Denied] or the last [Set.Deny] covers the peer.
func (s *Store) CheckDenied(peer principal.Peer) error {
	if name, denied := s.config.Denied.Covers(peer); denied {
		return fmt.Errorf("the certificate of %s is listed in tls.denied.peers", name)
	}
	if list := s.denied.Load(); list != nil {
		if name, denied := list.Covers(peer); denied {
			return fmt.Errorf("the certificate of %s is denied; `skiff pki denied` shows why", name)
		}
	}
	return nil
}

// Holder returns the holder of a certificate under the store's mapping rules. It does not verify the certificate. As in
// Kafka, the rules need not cover servers, so a subject that they do not match is kept whole.
func (s *Store) Holder(certificate *x509.Certificate) (principal.Peer, error) {
	if peer, err := principal.FromCertificate(certificate, s.config.Rules); err == nil {
		return peer, nil
	}
	return principal.FromCertificate(certificate, principal.Rules{})
}

// Certificate returns the store's own certificate, or nil. The caller must not modify it.
func (s *Store) Certificate() *x509.Certificate { return s.current.Load().pair.Leaf }
