package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// RenewBefore is how long before its expiry a certificate is due for renewal.
const RenewBefore = 60 * day

// Directory is the path of a directory with a CA, and with one subdirectory for each holder
// (docs/internals/formats/pki.md). Every method can be repeated after an interruption.
// Only one process may change a directory at a time.
type Directory string

// Path returns the path of a holder's file. An empty holder selects the CA's files.
func (d Directory) Path(holder, file string) string { return filepath.Join(string(d), holder, file) }

// Authority reads the CA that signs new certificates.
func (d Directory) Authority() (*Authority, error) {
	ca, _, err := d.open()
	return ca, err
}

// open returns the signing CA and all trusted CAs, newest first. It skips certificates before the one that matches
// the key, because an interrupted NewCA leaves one behind.
func (d Directory) open() (*Authority, []*x509.Certificate, error) {
	trusted, err := readCertificates(d.Path("", CAFile))
	if err != nil {
		return nil, nil, err
	}
	key, err := os.ReadFile(d.Path("", CAKeyFile))
	if err != nil {
		return nil, nil, fmt.Errorf("read the CA's key: %w", err)
	}
	ca, err := ParseAuthority(encodeCertificates(trusted...), key)
	if err != nil {
		return nil, nil, fmt.Errorf("%s is not the key of a Skiff CA in %s", d.Path("", CAKeyFile), d.Path("", CAFile))
	}
	return ca, trusted[slices.IndexFunc(trusted, ca.TLS.Leaf.Equal):], nil
}

// CreateOptions are the arguments of [Directory.Create].
type CreateOptions struct {
	// Cluster is the cluster's name. It may be empty if the CA exists.
	Cluster string
	Holders []Holder
	// NodeDir is the directory in which nodes find their files. If it is empty, the value of an earlier call applies.
	// Without one, nodes use the files where they are created.
	NodeDir string
}

// Create creates the CA and the holders' certificates, unless they exist. It returns the names of the new holders.
func (d Directory) Create(o CreateOptions, now time.Time) (created []string, err error) {
	missing, err := d.missing(o.Holders)
	if err != nil {
		return nil, err
	}
	if err := d.maybeCreateAuthority(o.Cluster, now); err != nil {
		return nil, err
	}
	ca, trusted, err := d.open()
	if err != nil {
		return nil, err
	}
	if o.Cluster != "" && o.Cluster != ca.Cluster {
		return nil, fmt.Errorf("%s contains the CA of cluster %q, not of %q", d, ca.Cluster, o.Cluster)
	}
	nodeDir, err := d.rememberNodeDir(o.NodeDir)
	if err != nil {
		return nil, err
	}
	for _, h := range missing {
		if err := d.writeConfigs(h, nodeDir); err != nil {
			return created, err
		}
		if err := d.issue(ca, trusted, h, now); err != nil {
			return created, err
		}
		created = append(created, h.Name)
	}
	return created, nil
}

// rememberNodeDir stores dir and returns it. If dir is empty, it returns the stored value, if there is one.
func (d Directory) rememberNodeDir(dir string) (string, error) {
	if dir != "" {
		return dir, d.write("", file{NodeDirFile, []byte(dir + "\n")})
	}
	stored, err := os.ReadFile(d.Path("", NodeDirFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(stored)), err
}

// missing validates the holders, and returns those that have no certificate yet.
func (d Directory) missing(holders []Holder) (missing []Holder, err error) {
	for i, h := range holders {
		if err := h.Validate(); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(holders[:i], func(other Holder) bool { return other.Name == h.Name }) {
			return nil, fmt.Errorf("%s is listed twice", h.Name)
		}
		certs, err := readCertificates(d.Path(h.Name, CertFile))
		if errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, h)
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, host := range h.Hosts {
			if certs[0].VerifyHostname(host) != nil {
				return nil, fmt.Errorf("the existing certificate of %s is not valid for %s; remove %s to get a new one",
					h.Name, host, d.Path(h.Name, ""))
			}
		}
	}
	return missing, nil
}

// maybeCreateAuthority creates a CA if neither of its files exists. A missing key alone is normal, because operators
// keep it offline.
func (d Directory) maybeCreateAuthority(cluster string, now time.Time) error {
	for _, name := range []string{CAFile, CAKeyFile} {
		if _, err := os.Lstat(d.Path("", name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	ca, err := NewAuthority(cluster, now)
	if err != nil {
		return err
	}
	return d.write("", file{CAFile, ca.CertPEM}, file{CAKeyFile, ca.KeyPEM})
}

// issue gives a holder a new key and certificate. It writes the certificate last, which marks the holder as complete.
func (d Directory) issue(ca *Authority, trusted []*x509.Certificate, h Holder, now time.Time) error {
	pair, err := ca.Issue(ca.Template(h, now))
	if err != nil {
		return err
	}
	return d.write(h.Name, file{CAFile, encodeCertificates(trusted...)},
		file{KeystoreFile, slices.Concat(pair.KeyPEM, pair.CertPEM)},
		file{KeyFile, pair.KeyPEM}, file{CertFile, pair.CertPEM})
}

// Renew replaces the keys and certificates that are invalid or expire within [RenewBefore]. If all is set, it replaces
// every one. It returns the names of their holders.
func (d Directory) Renew(all bool, now time.Time) (renewed []string, err error) {
	ca, trusted, err := d.open()
	if err != nil {
		return nil, err
	}
	leaves, err := d.leaves()
	if err != nil {
		return nil, err
	}
	for _, l := range leaves {
		if !all && d.check(l, trusted, now) == nil {
			continue
		}
		if err := d.issue(ca, trusted, l.Holder, now); err != nil {
			return renewed, err
		}
		renewed = append(renewed, l.Name)
	}
	return renewed, nil
}

// NewCA starts to replace the CA. The new CA signs from now on, and all holders trust both. If a replacement is in
// progress, NewCA does not create a third CA.
func (d Directory) NewCA(now time.Time) error {
	old, trusted, err := d.open()
	if err != nil {
		return err
	}
	if len(trusted) == 1 {
		ca, err := NewAuthority(old.Cluster, now)
		if err != nil {
			return err
		}
		trusted = []*x509.Certificate{ca.TLS.Leaf, old.TLS.Leaf}
		if err := d.write("", file{CAFile, encodeCertificates(trusted...)}, file{CAKeyFile, ca.KeyPEM}); err != nil {
			return err
		}
	}
	return d.trust(trusted)
}

// DropOldCA completes the replacement of the CA. It fails if a holder still has a certificate of the old one.
func (d Directory) DropOldCA() error {
	ca, trusted, err := d.open()
	if err != nil {
		return err
	}
	leaves, err := d.leaves()
	if err != nil {
		return err
	}
	for _, l := range leaves {
		if l.cert.CheckSignatureFrom(ca.TLS.Leaf) != nil {
			return fmt.Errorf("%s still has a certificate of the old CA; run `skiff pki renew --all` and install the new certificates first", l.Name)
		}
	}
	return d.trust(trusted[:1])
}

// trust replaces every list of trusted CAs.
func (d Directory) trust(trusted []*x509.Certificate) error {
	leaves, err := d.leaves()
	if err != nil {
		return err
	}
	list := file{CAFile, encodeCertificates(trusted...)}
	for _, l := range leaves {
		if err := d.write(l.Name, list); err != nil {
			return err
		}
	}
	return d.write("", list)
}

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
		e := Entry{Name: l.Name, Identity: "User:CN=" +
			l.Name, Hosts: l.Hosts, Issuer: l.cert.Issuer.CommonName, Expires: l.cert.NotAfter}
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
