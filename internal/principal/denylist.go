package principal

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// KeyFingerprint names the public key of a certificate. A hash of the whole certificate would not do for a denial: the
// holder can change an ECDSA signature into another valid one, and with it that hash.
func KeyFingerprint(certificate *x509.Certificate) string {
	return fmt.Sprintf("key-sha256:%x", sha256.Sum256(certificate.RawSubjectPublicKeyInfo))
}

var keyFingerprint = regexp.MustCompile(`^key-sha256:[0-9a-f]{64}$`)

// DenyList holds the node names, principals and key fingerprints whose certificates are refused.
type DenyList map[string]Successor

// Successor is a certificate that has taken over a denied name. It works, and so do all that became valid after it,
// which include its renewals. The zero value denies all certificates with the name.
type Successor struct {
	Key       string
	NotBefore time.Time
}

// ParseDenyList parses tls.denied.peers, for example "skiff://prod/broker/7;User:CN=alice".
func ParseDenyList(text string) (DenyList, error) {
	list := DenyList{}
	for name := range strings.SplitSeq(text, ";") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		if err := CheckDeniable(name); err != nil {
			return nil, err
		}
		list[name] = Successor{}
	}
	return list, nil
}

// CheckDeniable returns an error for a name that no certificate can have.
func CheckDeniable(name string) error {
	user, isUser := strings.CutPrefix(name, "User:")
	if isUser && user != "" || isNodeName(name) || keyFingerprint.MatchString(name) {
		return nil
	}
	return fmt.Errorf("%.200q is not skiff://CLUSTER/ROLE/ID, User:NAME or key-sha256:HEX", name)
}

func isNodeName(text string) bool {
	uri, err := url.Parse(text)
	if err != nil {
		return false
	}
	nodes, err := NodesOf(&x509.Certificate{URIs: []*url.URL{uri}})
	return err == nil && len(nodes) == 1 && nodes[0].String() == text
}

// Covers returns the name under which the list denies the peer's certificate, if it does.
func (l DenyList) Covers(peer Peer) (name string, denied bool) {
	if len(l) == 0 {
		return "", false
	}
	for _, name := range peer.Names() {
		next, listed := l[name]
		if listed && (next.Key == "" || next.Key != peer.Key && !peer.NotBefore.After(next.NotBefore)) {
			return name, true
		}
	}
	return "", false
}

// Names returns all names under which the peer's certificate can be denied. They include its whole subject, because
// each listener may map that to another principal.
func (p Peer) Names() []string {
	names := []string{p.Key, p.Principal.String(), User(p.Subject).String()}
	for _, n := range p.Nodes {
		names = append(names, n.String())
	}
	return names
}
