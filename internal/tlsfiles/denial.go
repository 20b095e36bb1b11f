package tlsfiles

import (
	"crypto/x509"
	"fmt"

	"github.com/skiffmq/skiff/internal/principal"
)

// Deny replaces the denials of the cluster's metadata in all stores, and closes the connections that they cover. It does
// not block. The caller must not modify list afterwards.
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
