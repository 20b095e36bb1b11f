package tlsfiles

import (
	"crypto/x509"
	"slices"
)

// checkHost checks that a server's certificate is valid for host. chains are its verified chains.
//
// Package x509 reads only subject alternative names. Java falls back to the common name if the certificate has no DNS
// name, and many Kafka clusters depend on that (RFC 6125, section 6.4.4). The fallback never matches an IP address. It
// is off for a certificate with a URI, such as a node name, and below a CA with name constraints, which package x509
// does not apply to the common name.
func checkHost(chains [][]*x509.Certificate, host string) error {
	leaf := chains[0][0]
	err := leaf.VerifyHostname(host)
	if err == nil || len(leaf.DNSNames)+len(leaf.URIs) > 0 ||
		slices.ContainsFunc(slices.Concat(chains...), constrainsHosts) {
		return err
	}
	byCommonName := x509.Certificate{DNSNames: []string{leaf.Subject.CommonName}}
	if byCommonName.VerifyHostname(host) != nil {
		return err
	}
	return nil
}

func constrainsHosts(ca *x509.Certificate) bool {
	return len(ca.PermittedDNSDomains)+len(ca.ExcludedDNSDomains) > 0
}
