package principal

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// DenyList holds the node names and principals whose certificates are refused (ADR 0079).
type DenyList []string

// ParseDenyList parses tls.denied.peers, for example "skiff://prod/broker/7;User:CN=alice". It rejects an entry that
// could never match.
func ParseDenyList(text string) (DenyList, error) {
	var list DenyList
	for entry := range strings.SplitSeq(text, ";") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		if name, isUser := strings.CutPrefix(entry, "User:"); (!isUser || name == "") && !isNodeName(entry) {
			return nil, fmt.Errorf("%q is neither skiff://CLUSTER/ROLE/ID nor User:NAME", entry)
		}
		list = append(list, entry)
	}
	return list, nil
}

func isNodeName(text string) bool {
	uri, err := url.Parse(text)
	if err != nil {
		return false
	}
	nodes, err := NodesOf(&x509.Certificate{URIs: []*url.URL{uri}})
	return err == nil && len(nodes) == 1 && nodes[0].String() == text
}

// Check returns an error if the list has the peer's principal or one of its node names.
func (l DenyList) Check(peer Peer) error {
	for _, entry := range l {
		if entry == peer.Principal.String() || slices.ContainsFunc(peer.Nodes, func(n Node) bool { return n.String() == entry }) {
			return fmt.Errorf("the certificate of %s is listed in tls.denied.peers", entry)
		}
	}
	return nil
}
