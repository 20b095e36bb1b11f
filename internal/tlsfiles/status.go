package tlsfiles

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/internal/principal"
)

// Status describes what a store uses now. It contains nothing secret.
type Status struct {
	Listener    string      `json:"listener"`
	Certificate Certificate `json:"certificate"`
	// Expires is when the certificate or a CA above it expires, whichever is first.
	Expires time.Time `json:"expires"`
	// SignedBy is the fingerprint of the trusted CA that the certificate descends from. It is empty if there is none.
	SignedBy   string        `json:"signed_by"`
	TrustedCAs []Certificate `json:"trusted_cas"`
	// ReloadFailures counts the failed reloads. ReloadError is empty if the last one succeeded.
	ReloadFailures uint64 `json:"reload_failures"`
	ReloadError    string `json:"reload_error"`
}

// Certificate describes one certificate.
type Certificate struct {
	Subject string `json:"subject"`
	// Names are the host names, IP addresses and URIs.
	Names []string `json:"names,omitempty"`
	// Fingerprint is the SHA-256 of the certificate, in hex.
	Fingerprint string    `json:"fingerprint"`
	NotAfter    time.Time `json:"not_after"`
}

func describe(c *x509.Certificate) Certificate {
	return Certificate{Subject: subject(c), Names: alternativeNames(c), Fingerprint: fmt.Sprintf("%x",
		sha256.Sum256(c.Raw)), NotAfter: c.NotAfter}
}

func subject(c *x509.Certificate) string {
	if name, err := principal.DistinguishedName(c.RawSubject); err == nil {
		return name
	}
	return c.Subject.String()
}

func alternativeNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range c.URIs {
		names = append(names, uri.String())
	}
	return names
}

// describe returns the fields of a Status that depend only on the files.
func (c *credentials) describe() (status Status) {
	for _, ca := range c.cas {
		status.TrustedCAs = append(status.TrustedCAs, describe(ca))
	}
	if c.pair.Leaf == nil {
		return status
	}
	status.Certificate, status.Expires = describe(c.pair.Leaf), c.pair.Leaf.NotAfter
	if c.roots == nil {
		return status
	}
	paths, _ := c.verify(c.chain, x509.ExtKeyUsageAny) // a client listener need not trust its own CA
	for i, path := range paths {
		first := slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if i == 0 || first.NotAfter.After(status.Expires) {
			status.Expires, status.SignedBy = first.NotAfter, describe(path[len(path)-1]).Fingerprint
		}
	}
	return status
}

// Status returns the store's status. The caller must not modify its slices.
func (s *Store) Status() Status {
	status := s.current.Load().status
	s.mu.Lock()
	defer s.mu.Unlock()
	status.Listener, status.ReloadFailures, status.ReloadError = s.config.Listener, s.failures, s.lastFailure
	return status
}

// Set is all stores of a process. Their listener names must differ. It is a prometheus.Collector.
type Set []*Store

// NewSet returns the stores that are not nil.
func NewSet(stores ...*Store) Set {
	return slices.DeleteFunc(slices.Clone(stores), func(s *Store) bool { return s == nil })
}

// Status returns the status of each store.
func (set Set) Status() []Status {
	var list []Status
	for _, s := range set {
		list = append(list, s.Status())
	}
	return list
}

var (
	expiryMetric = prometheus.NewDesc("skiff_tls_certificate_expiry_timestamp_seconds",
		"Time at which the listener's certificate or a CA above it expires.", []string{"listener"}, nil)
	failuresMetric = prometheus.NewDesc("skiff_tls_reload_failures_total",
		"Reloads of the listener's certificate files that failed. The previous files stay in use.", []string{"listener"}, nil)
	trustedMetric = prometheus.NewDesc("skiff_tls_trusted_cas",
		"Number of CA certificates in the listener's truststore.", []string{"listener"}, nil)
)

// Describe implements prometheus.Collector.
func (Set) Describe(out chan<- *prometheus.Desc) {
	out <- expiryMetric
	out <- failuresMetric
	out <- trustedMetric
}

// Collect implements prometheus.Collector.
func (set Set) Collect(out chan<- prometheus.Metric) {
	for _, s := range set.Status() {
		if !s.Expires.IsZero() {
			out <- prometheus.MustNewConstMetric(expiryMetric, prometheus.GaugeValue, float64(s.Expires.Unix()), s.Listener)
		}
		out <- prometheus.MustNewConstMetric(failuresMetric, prometheus.CounterValue, float64(s.ReloadFailures), s.Listener)
		out <- prometheus.MustNewConstMetric(trustedMetric, prometheus.GaugeValue, float64(len(s.TrustedCAs)), s.Listener)
	}
}
