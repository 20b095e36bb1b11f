package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/principal"
)

// expirySpreadDays spreads the expiry dates of nodes. If the renewal is forgotten, one node fails first instead of all
// nodes at once.
const expirySpreadDays = 31

const bothRoles = "combined"

// Holder is the node or client that a certificate identifies.
type Holder struct {
	// Name is the certificate's common name, such as "broker-1" or "alice". The principal is User:CN=Name.
	Name string
	// Hosts are the DNS names and IP addresses of a node, or of a user that is also a server.
	Hosts []string
	role  string // empty for a client
	id    int32
}

// Controller returns the holder for a quorum node.
func Controller(id int32, hosts ...string) Holder { return node("controller", id, hosts) }

// Broker returns the holder for a broker.
func Broker(id int32, hosts ...string) Holder { return node("broker", id, hosts) }

// Combined returns the holder for a container that runs a quorum node and a broker with the same id.
func Combined(id int32, hosts ...string) Holder { return node(bothRoles, id, hosts) }

// Client returns the holder for a user.
func Client(name string) Holder { return Holder{Name: name} }

func node(role string, id int32, hosts []string) Holder {
	return Holder{Name: fmt.Sprintf("%s-%d", role, id), Hosts: hosts, role: role, id: id}
}

var (
	// clientName matches names that are safe as a directory, and that need no escapes in a principal.
	clientName = regexp.MustCompile(`^[A-Za-z0-9][\w.@-]{0,63}$`)
	// reservedName matches the names that nodes and the CA use in a Directory.
	reservedName = regexp.MustCompile(`^(?i)((broker|controller|combined)-\d+|ca(\.crt|\.key)?)$`)
	hostName     = regexp.MustCompile(`^(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*$`)
)

// Validate returns an error if the name or a host cannot be used in a certificate.
func (h Holder) Validate() error {
	switch {
	case h.role == "" && !clientName.MatchString(h.Name):
		return fmt.Errorf("invalid client name %q: use at most 64 letters, digits and ._@-", h.Name)
	case h.role == "" && reservedName.MatchString(h.Name):
		return fmt.Errorf("the client name %q is reserved", h.Name)
	}
	for _, host := range h.Hosts {
		if net.ParseIP(host) == nil && !hostName.MatchString(host) {
			return fmt.Errorf("invalid host %q of %s: want a DNS name or an IP address", host, h.Name)
		}
	}
	return nil
}

// holderOf is the inverse of [Authority.Template].
func holderOf(cert *x509.Certificate) Holder {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	if len(cert.URIs) > 0 {
		role, number, _ := strings.Cut(cert.Subject.CommonName, "-")
		if id, err := strconv.ParseInt(number, 10, 32); err == nil {
			return node(role, int32(id), hosts)
		}
	}
	return Holder{Name: cert.Subject.CommonName, Hosts: hosts}
}

// Template returns the certificate to issue for a holder. It is valid for about a year from now. A node may use it as
// a server and as a client, and so may a user with hosts. Any other user is only a client.
func (a *Authority) Template(h Holder, now time.Time) *x509.Certificate {
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: h.Name},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(leafLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	if h.role == "" && len(h.Hosts) == 0 {
		return template
	}
	// Consecutive ids expire a week apart, and 31 consecutive ids all expire on different days.
	template.NotAfter = template.NotAfter.Add(-time.Duration(int64(h.id)*7%expirySpreadDays) * day)
	template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	for _, role := range []principal.Role{principal.Controller, principal.Broker} {
		if h.role == string(role) || h.role == bothRoles {
			template.URIs = append(template.URIs, principal.Node{Cluster: a.Cluster, Role: role, ID: h.id}.URI())
		}
	}
	for _, host := range h.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}
