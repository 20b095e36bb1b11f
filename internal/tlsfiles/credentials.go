package tlsfiles

import (
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/principal"
)

// files is the raw content of a store's sources.
type files struct{ key, chain, trust string }

func (c *Config) read() (files, error) {
	key, keyErr := c.Key.read()
	chain, chainErr := c.Chain.read()
	trust, trustErr := c.Trust.read()
	return files{string(key), string(chain), string(trust)}, cmp.Or(keyErr, chainErr, trustErr)
}

// credentials are one version of the files, decoded and checked. They are immutable.
type credentials struct {
	files  files
	pair   tls.Certificate     // zero without a key
	chain  []*x509.Certificate // the leaf is first
	nodes  []principal.Node    // the node names of the leaf
	cas    []*x509.Certificate
	roots  *x509.CertPool // nil selects the system's roots
	status Status
	// skipped has the certificates in the files that are not used.
	skipped []skippedCertificate
}

// load decodes the files and checks that they are usable now.
func (c *Config) load(f files) (*credentials, error) {
	key := decoder{source: c.Key, wantKey: true, keyPassword: cmp.Or(c.KeyPassword, c.Key.Password)}
	chain, trust := decoder{source: c.Chain}, decoder{source: c.Trust}
	if err := cmp.Or(key.decode([]byte(f.key)), chain.decode([]byte(f.chain)), trust.decode([]byte(f.trust))); err != nil {
		return nil, err
	}
	loaded := &credentials{files: f, cas: trust.certificates, skipped: slices.Concat(key.skipped, chain.skipped, trust.skipped)}
	switch {
	case len(loaded.cas) > 0:
		loaded.roots = poolOf(loaded.cas)
	case c.Trust.IsSet():
		return nil, trust.explainMissing(fmt.Errorf("%s contains no CA certificate", c.Trust))
	case c.ClientAuth != tls.NoClientCert:
		return nil, errors.New(
			"client certificates cannot be checked without a CA; set tls.ca.file or ssl.truststore.location")
	}
	if !c.Key.IsSet() {
		loaded.status = loaded.describe()
		return loaded, nil
	}
	if len(key.keys) != 1 {
		return nil, fmt.Errorf("%s contains %d private keys, want 1; `keytool -importkeystore -srcalias ALIAS` copies one key of a store", c.Key, len(key.keys))
	}
	if !c.Chain.IsSet() {
		chain = key
	}
	if !loaded.setPair(key.keys[0], chain.certificates) {
		return nil, chain.explainMissing(fmt.Errorf("no certificate in %s belongs to the key in %s", chain.source, c.Key))
	}
	var err error
	loaded.nodes, err = principal.NodesOf(loaded.pair.Leaf)
	if err = cmp.Or(err, c.checkOwn(loaded)); err != nil {
		return nil, fmt.Errorf("%s: %w", chain.source, err)
	}
	loaded.status = loaded.describe()
	return loaded, nil
}

// setPair finds the certificate of the key and its issuers, and reports whether there is one. Java's stores have no
// fixed order, often contain the CA twice, and may contain unrelated CAs.
func (c *credentials) setPair(key any, certificates []*x509.Certificate) bool {
	signer, ok := key.(crypto.Signer)
	leaf := slices.IndexFunc(certificates, func(certificate *x509.Certificate) bool {
		public, known := certificate.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && known && public.Equal(signer.Public())
	})
	if leaf < 0 {
		return false
	}
	c.pair = tls.Certificate{PrivateKey: newBoundedSigner(signer), Leaf: certificates[leaf]}
	c.chain = []*x509.Certificate{c.pair.Leaf}
	for i := 0; i < len(c.chain); i++ {
		c.pair.Certificate = append(c.pair.Certificate, c.chain[i].Raw)
		issuer := c.chain[i].Issuer.String() // the same name can have several encodings
		for _, certificate := range certificates {
			if strings.EqualFold(certificate.Subject.String(), issuer) && !slices.ContainsFunc(c.chain, certificate.Equal) {
				c.chain = append(c.chain, certificate)
			}
		}
	}
	return true
}

// checkOwn returns an error if peers would reject this process's certificate.
func (c *Config) checkOwn(loaded *credentials) error {
	leaf, now := loaded.pair.Leaf, time.Now()
	switch {
	case now.After(leaf.NotAfter) && !c.OpensExpired:
		return fmt.Errorf("the certificate expired at %s; renew it, for example with `skiff pki renew`",
			leaf.NotAfter.Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s; check this machine's clock",
			leaf.NotBefore.Format(time.RFC3339))
	case !c.BetweenNodes:
		return nil
	}
	if _, err := loaded.verify(loaded.chain, x509.ExtKeyUsageAny); err != nil {
		return fmt.Errorf(
			"other nodes would reject the certificate: %w; first add its CA to the truststore of every node", err)
	}
	if c.ClientAuth == tls.NoClientCert {
		return nil
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := loaded.verify(loaded.chain, usage); err != nil {
			return fmt.Errorf(
				"other nodes would reject the certificate: %w; a node needs the usages serverAuth and clientAuth", err)
		}
	}
	return nil
}

// checkSameIdentity returns an error if a reload would change the identity. That is usually another node's file,
// copied by mistake.
func (c *Config) checkSameIdentity(old, next *credentials) error {
	if old.pair.Leaf == nil {
		return nil
	}
	for _, node := range old.nodes {
		if !slices.Contains(next.nodes, node) {
			return fmt.Errorf("the new certificate lacks the node name %s; restart the process to change its identity", node)
		}
	}
	before, after := old.pair.Leaf, next.pair.Leaf
	if !c.AllowDNChanges && subject(before) != subject(after) {
		return fmt.Errorf("the subject changes from %q to %q; restart the process, or set ssl.allow.dn.changes=true",
			subject(before), subject(after))
	}
	for _, name := range alternativeNames(before) {
		if !c.AllowSANChanges && !slices.Contains(alternativeNames(after), name) {
			return fmt.Errorf(
				"the new certificate lacks the name %s; restart the process, or set ssl.allow.san.changes=true", name)
		}
	}
	return nil
}

// verify checks a chain against the CAs, and returns the paths from its leaf to a CA.
func (c *credentials) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("the peer sent no certificate")
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: c.roots, Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{usage}})
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return pool
}

// boundedSigner limits the signatures that one listener computes at a time. So a flood of handshakes leaves half of the
// cores to established connections. A bound on whole handshakes would not do: a few silent connections could fill it.
type boundedSigner struct {
	crypto.Signer
	slots chan struct{}
}

func newBoundedSigner(key crypto.Signer) boundedSigner {
	return boundedSigner{key, make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

func (s boundedSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.slots <- struct{}{}
	defer func() { <-s.slots }()
	return s.Signer.Sign(random, digest, opts)
}
