package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
)

// Entry describes one certificate in a [Directory].
type Entry struct {
	// Name is the holder's name, or "ca".
	Name string `json:"name"`
	// Identity is the URI name of a node, the principal of a client, or the subject of a CA.
	Identity string    `json:"identity"`
	Hosts    []string  `json:"hosts,omitempty"`
	Issuer   string    `json:"issuer"`
	Expires  time.Time `json:"expires"`
	// Problem says why the certificate needs attention. It is usually empty.
	Problem string `json:"problem,omitempty"`
}

// List describes the CAs and then the holders. It does not need the CA's key.
func (d Directory) List(now time.Time) ([]Entry, error) {
	trusted, err := readCertificates(d.Path("", CAFile))
	if err != nil {
		return nil, err
	}
	leaves, err := d.leaves()
	if err != nil {
		return nil, err
	}
	var entries []Entry
	for i, ca := range trusted {
		e := Entry{Name: "ca", Identity: ca.Subject.String(), Issuer: ca.Issuer.CommonName, Expires: ca.NotAfter}
		if i > 0 {
			e.Problem = "the old CA is still trusted"
		} else if ca.NotAfter.Before(now.Add(leafLifetime)) {
			e.Problem = "the CA is valid for less than a year"
		}
		entries = append(entries, e)
	}
	for _, l := range leaves {
		e := Entry{Name: l.Name, Identity: "User:CN=" + l.Name, Hosts: l.Hosts, Issuer: l.cert.Issuer.CommonName, Expires: l.cert.NotAfter}
		if l.role != "" {
			e.Identity = strings.Trim(fmt.Sprint(l.cert.URIs), "[]")
		}
		if err := d.check(l, trusted, now); err != nil {
			e.Problem = err.Error()
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// leaf is a holder with its current certificate.
type leaf struct {
	Holder
	cert *x509.Certificate
}

// leaves reads the certificates of all holders, sorted by name.
func (d Directory) leaves() (leaves []leaf, err error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		path := d.Path(entry.Name(), CertFile)
		certs, err := readCertificates(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		h := holderOf(certs[0])
		if h.Name != entry.Name() {
			return nil, fmt.Errorf("%s is the certificate of %q; move the directory away", path, h.Name)
		}
		leaves = append(leaves, leaf{h, certs[0]})
	}
	return leaves, nil
}

// check returns the reason why a certificate must be renewed, or nil.
func (d Directory) check(l leaf, trusted []*x509.Certificate, now time.Time) error {
	switch left := l.cert.NotAfter.Sub(now); {
	case left < 0:
		return errors.New("expired")
	case left < RenewBefore:
		return fmt.Errorf("expires in %d days", left/day)
	case now.Before(l.cert.NotBefore):
		return errors.New("not valid yet")
	case !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return l.cert.CheckSignatureFrom(ca) == nil }):
		return errors.New("not signed by a trusted CA")
	}
	for _, key := range []string{KeyFile, KeystoreFile} {
		if _, err := tls.LoadX509KeyPair(d.Path(l.Name, CertFile), d.Path(l.Name, key)); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}
