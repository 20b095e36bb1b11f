package principal

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Peer is the authenticated other end of a connection.
type Peer struct {
	Principal Principal
	// Nodes are the node names in its certificate. Use [NodePolicy] to check them, because they may be of another cluster.
	Nodes []Node
	// Subject is the certificate's distinguished name, before the mapping rules.
	Subject string
	// Key is the [KeyFingerprint] of the certificate, and NotBefore the time at which it became valid.
	Key       string
	NotBefore time.Time
}

// FromCertificate returns the holder of a certificate that the caller has verified. It fails if no rule matches the
// subject, or if a node name is malformed.
func FromCertificate(certificate *x509.Certificate, rules Rules) (Peer, error) {
	subject, err := DistinguishedName(certificate.RawSubject)
	if err != nil {
		return Peer{}, err
	}
	name, err := rules.Apply(subject)
	if err != nil {
		return Peer{}, err
	}
	nodes, err := NodesOf(certificate)
	return Peer{Principal: User(name), Nodes: nodes, Subject: subject, Key: KeyFingerprint(certificate), NotBefore: certificate.NotBefore}, err
}

// AnyID stands for any node of a role in the methods of [NodePolicy].
const AnyID int32 = -1

// NodePolicy decides whether a peer may act as a node of this cluster.
type NodePolicy struct {
	// Cluster is the cluster name in this process's own certificate. If it is empty, node names grant nothing.
	Cluster string
	// RequireName rejects certificates without a node name (node.identity=certificate).
	RequireName bool
	// SuperUsers are principals of the form Type:Name.
	SuperUsers []string
}

// IsSuperUser reports whether super.users lists the principal.
func (p NodePolicy) IsSuperUser(user Principal) bool {
	return slices.Contains(p.SuperUsers, user.String())
}

// Check returns nil if the peer may act as the node with this role and id.
//
// A certificate with node names acts as those nodes only, even if it belongs to a super user. Without node names, a
// super user may act as any node, as in Kafka. clusterAction is true if an ACL allows the peer ClusterAction. That is
// enough for a broker, but not for a controller: controllers must form the quorum before they can read its ACLs.
func (p NodePolicy) Check(peer Peer, role Role, id int32, clusterAction bool) error {
	if err := p.CheckServer(peer, role, id); err != nil {
		return err
	}
	if len(peer.Nodes) > 0 && p.Cluster != "" || p.IsSuperUser(peer.Principal) || clusterAction && role == Broker {
		return nil
	}
	return fmt.Errorf("%s may not act as %s: it has no node certificate of this cluster, and is not in super.users",
		peer.Principal, p.describe(role, id))
}

// CheckServer is Check for a peer that this process has dialed. It accepts a certificate without node names, because
// the handshake has already checked the host name.
func (p NodePolicy) CheckServer(peer Peer, role Role, id int32) error {
	matches := func(n Node) bool {
		return n.Role == role && (id == AnyID || n.ID == id) && (p.Cluster == "" || n.Cluster == p.Cluster)
	}
	switch {
	case len(peer.Nodes) > 0 && !slices.ContainsFunc(peer.Nodes, matches):
		return fmt.Errorf("the certificate of %s may not act as %s", peer.Nodes[0], p.describe(role, id))
	case len(peer.Nodes) == 0 && p.RequireName:
		return fmt.Errorf("%s may not act as %s: node.identity=certificate requires a node name in its certificate",
			peer.Principal, p.describe(role, id))
	}
	return nil
}

// describe returns, for example, "broker 1 of cluster prod" or "a controller".
func (p NodePolicy) describe(role Role, id int32) string {
	text := fmt.Sprintf("%s %d", role, id)
	if id == AnyID {
		text = "a " + string(role)
	}
	if p.Cluster != "" {
		text += " of cluster " + p.Cluster
	}
	return text
}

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
			return nil, fmt.Errorf(
				"certificate name %q is neither skiff://CLUSTER/controller/ID nor skiff://CLUSTER/broker/ID", uri)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}
