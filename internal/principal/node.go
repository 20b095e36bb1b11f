package principal

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// Role is the kind of a node, spelled as in Kafka's process.roles.
type Role string

// The roles that a certificate can name.
const (
	Controller Role = "controller"
	Broker     Role = "broker"
)

// scheme marks the URI names of nodes.
const scheme = "skiff"

// Node is a node name in a certificate: the subject alternative name skiff://CLUSTER/ROLE/ID.
type Node struct {
	// Cluster is the name given to `skiff pki create`. It separates clusters that share a CA. It is not the cluster id,
	// which does not exist yet when the certificates are made.
	Cluster string
	Role    Role
	ID      int32
}

// URI returns the name for x509.Certificate.URIs.
func (n Node) URI() *url.URL {
	return &url.URL{Scheme: scheme, Host: n.Cluster, Path: fmt.Sprintf("/%s/%d", n.Role, n.ID)}
}

// String returns, for example, skiff://prod/broker/1.
func (n Node) String() string { return n.URI().String() }

// NodesOf returns the node names in a certificate. There can be several, for example for a container that runs a broker
// and a quorum node. A malformed name is an error, because ignoring it would lift the restriction to one node.
func NodesOf(certificate *x509.Certificate) ([]Node, error) {
	var nodes []Node
	for _, uri := range certificate.URIs {
		if uri.Scheme != scheme {
			continue
		}
		role, number, _ := strings.Cut(strings.TrimPrefix(uri.Path, "/"), "/")
		id, err := strconv.ParseUint(number, 10, 31)
		n := Node{Cluster: uri.Host, Role: Role(role), ID: int32(id)}
		if err != nil || n.Cluster == "" || n.Role != Controller && n.Role != Broker || n.String() != uri.String() {
			return nil, fmt.Errorf("certificate name %q is neither skiff://CLUSTER/controller/ID nor skiff://CLUSTER/broker/ID", uri)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}
