// Package pkitest makes valid and invalid certificates for tests.
//
//	ca := pkitest.New(t)
//	good := ca.Issue(pki.Broker(1, "127.0.0.1"))
//	expired := ca.Issue(pki.Broker(1, "127.0.0.1"), pkitest.Expired)
//	foreign := pkitest.New(t).Issue(pki.Broker(1, "127.0.0.1"))
//
// A synctest bubble has its own clock, so create the certificates inside the bubble that uses them.
package pkitest

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/pki"
)

// CA is an authority that fails the test instead of returning errors.
type CA struct {
	*pki.Authority
	t testing.TB
}

// New creates a CA for a cluster named "test".
func New(t testing.TB) *CA {
	t.Helper()
	authority, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return From(t, authority)
}

// From wraps an existing authority.
func From(t testing.TB, authority *pki.Authority) *CA { return &CA{authority, t} }

// Issue signs a certificate for a holder, after applying the changes to it.
func (ca *CA) Issue(h pki.Holder, changes ...func(*x509.Certificate)) *pki.KeyPair {
	ca.t.Helper()
	template := ca.Template(h, time.Now())
	for _, change := range changes {
		change(template)
	}
	pair, err := ca.Authority.Issue(template)
	if err != nil {
		ca.t.Fatal(err)
	}
	return pair
}

// Expired makes a certificate expire a minute ago.
func Expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }

// ExpiresIn makes a certificate expire soon.
func ExpiresIn(d time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotAfter = time.Now().Add(d) }
}

// ServerOnly makes a certificate invalid for client authentication.
func ServerOnly(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }

// OtherCluster puts a different cluster name into a node's certificate.
func OtherCluster(c *x509.Certificate) { c.URIs[0].Host = "other" }

// NoNodeName removes the node identity, as in a certificate from a company's CA.
func NoNodeName(c *x509.Certificate) { c.URIs = nil }

// ClientConfig returns a client configuration that trusts this CA. It presents pair, unless that is nil, even if the
// server asks for a certificate from another CA.
func (ca *CA) ClientConfig(pair *pki.KeyPair) *tls.Config {
	config := &tls.Config{RootCAs: ca.Pool()}
	if pair != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair.TLS, nil }
	}
	return config
}

// Files holds the values of tls.cert.file, tls.key.file and tls.ca.file.
type Files struct{ Cert, Key, CA string }

// Write stores a pair and this CA's certificate in dir. It replaces the files of an earlier call.
func (ca *CA) Write(dir string, pair *pki.KeyPair) Files {
	ca.t.Helper()
	files := Files{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt")}
	for path, data := range map[string][]byte{files.Cert: pair.CertPEM, files.Key: pair.KeyPEM, files.CA: ca.CertPEM} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			ca.t.Fatal(err)
		}
	}
	return files
}
