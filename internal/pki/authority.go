// Package pki creates the certificate authority (CA) and the certificates of a cluster.
//
// All keys are ECDSA P-256. A node's certificate has a URI name such as skiff://prod/broker/1, which allows its holder
// to act as that node only. There are no revocation lists: to withdraw a certificate, replace the CA.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

const (
	day = 24 * time.Hour
	// authorityLifetime and leafLifetime are the validity periods of a CA and of the certificates that it signs.
	authorityLifetime = 3650 * day
	leafLifetime      = 365 * day
	// clockSkew backdates certificates, so that a host with a slow clock accepts them at once.
	clockSkew = time.Hour
)

// clusterName matches a DNS label, because the name is the host part of a URI.
var clusterName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?$`)

// KeyPair is a certificate with its private key.
type KeyPair struct {
	// TLS is the pair for a [tls.Config]. Its Leaf is set.
	TLS tls.Certificate
	// CertPEM is the certificate, and KeyPEM the unencrypted PKCS #8 key.
	CertPEM, KeyPEM []byte
}

func parseKeyPair(certPEM, keyPEM []byte) (*KeyPair, error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	return &KeyPair{TLS: pair, CertPEM: certPEM, KeyPEM: keyPEM}, nil
}

// Authority is the CA of one cluster.
type Authority struct {
	KeyPair
	// Cluster is the name that node certificates carry.
	Cluster string
}

// NewAuthority creates a CA that is valid for ten years from now. It cannot sign other CAs.
func NewAuthority(cluster string, now time.Time) (*Authority, error) {
	if !clusterName.MatchString(cluster) {
		return nil, fmt.Errorf("invalid cluster name %q: use at most 40 lower-case letters, digits and hyphens", cluster)
	}
	pair, err := sign(&x509.Certificate{
		// The random suffix distinguishes the old CA from the new one while both are trusted.
		Subject:   pkix.Name{Organization: []string{cluster}, CommonName: "Skiff CA " + rand.Text()[:8]},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}, nil)
	if err != nil {
		return nil, fmt.Errorf("create the CA: %w", err)
	}
	return &Authority{KeyPair: *pair, Cluster: cluster}, nil
}

// ParseAuthority returns the CA among the PEM certificates that the key belongs to.
func ParseAuthority(certsPEM, keyPEM []byte) (*Authority, error) {
	for block, rest := pem.Decode(certsPEM); block != nil; block, rest = pem.Decode(rest) {
		pair, err := parseKeyPair(pem.EncodeToMemory(block), keyPEM)
		if err == nil && len(pair.TLS.Leaf.Subject.Organization) == 1 {
			return &Authority{KeyPair: *pair, Cluster: pair.TLS.Leaf.Subject.Organization[0]}, nil
		}
	}
	return nil, errors.New("no certificate of a Skiff CA matches the key")
}

// IsCurrent reports whether a holder can keep its certificate: this CA has signed it, it matches the key, it has all
// hosts, and it is not due for renewal.
func (a *Authority) IsCurrent(h Holder, certPEM, keyPEM []byte, now time.Time) bool {
	pair, err := parseKeyPair(certPEM, keyPEM)
	if err != nil {
		return false
	}
	cert := pair.TLS.Leaf
	return cert.CheckSignatureFrom(a.TLS.Leaf) == nil && cert.NotAfter.Sub(now) >= RenewBefore &&
		!slices.ContainsFunc(h.Hosts, func(host string) bool { return cert.VerifyHostname(host) != nil })
}

// Pool returns a pool that contains only this CA.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.TLS.Leaf)
	return pool
}

// Issue creates a key and signs a certificate for it. See [Authority.Template].
func (a *Authority) Issue(template *x509.Certificate) (*KeyPair, error) {
	pair, err := sign(template, &a.KeyPair)
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for %s: %w", template.Subject, err)
	}
	return pair, nil
}

// sign creates a key and a certificate for it. Without an issuer, the certificate is self-signed.
func sign(template *x509.Certificate, issuer *KeyPair) (*KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	parent, signer := template, crypto.PrivateKey(key)
	if issuer != nil {
		parent, signer = issuer.TLS.Leaf, issuer.TLS.PrivateKey
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return parseKeyPair(encodeCertificate(certDER), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
