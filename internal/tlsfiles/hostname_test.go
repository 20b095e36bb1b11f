package tlsfiles

import (
	"crypto/x509"
	"testing"

	"github.com/skiffmq/skiff/internal/pki/pkitest"
)

func TestTheCommonNameCountsOnlyWithoutOtherNames(t *testing.T) {
	ca := pkitest.New(t)
	keep := func(*x509.Certificate) {}
	noDNS := func(c *x509.Certificate) { c.DNSNames = nil }
	for _, row := range []struct {
		commonName, host string
		dns, uri         func(*x509.Certificate)
		valid            bool
	}{
		{"b2.example", "b2.example", noDNS, pkitest.NoNodeName, true},
		{"*.example", "b2.example", noDNS, pkitest.NoNodeName, true},
		{"b3.example", "b2.example", noDNS, pkitest.NoNodeName, false},
		{"", "b2.example", noDNS, pkitest.NoNodeName, false},
		{"127.0.0.1", "127.0.0.1", noDNS, pkitest.NoNodeName, false},
		{"b2.example", "b2.example", keep, pkitest.NoNodeName, false},
		{"b2.example", "b2.example", noDNS, keep, false},
	} {
		server := open(t, ca, row.dns, row.uri, func(c *x509.Certificate) { c.Subject.CommonName = row.commonName })
		if _, _, err := connect(t, open(t, ca), server, row.host); (err == nil) != row.valid {
			t.Errorf("%+v: %v", row, err)
		}
	}
}

// A CA that may sign only for its own domain could otherwise name any host.
func TestTheCommonNameDoesNotBypassNameConstraints(t *testing.T) {
	leaf, ca := &x509.Certificate{}, &x509.Certificate{}
	leaf.Subject.CommonName = "b1.example"
	wantError(t, checkHost([][]*x509.Certificate{{leaf, ca}}, "b1.example"), "")
	ca.PermittedDNSDomains = []string{"other.example"}
	wantError(t, checkHost([][]*x509.Certificate{{leaf, ca}}, "b1.example"), "Common Name")
}
