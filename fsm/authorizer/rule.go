package authorizer

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"sort"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/skiffmq/skiff/fsm"
)

// Values of fsm.ACL, as in Kafka's protocol.
const (
	patternLiteral  = 3
	patternPrefixed = 4
	permissionAllow = 3

	wildcard          = "*"
	wildcardPrincipal = "User:*"
)

// Client is the sender of a request.
type Client struct {
	// Principal includes its type, for example "User:alice".
	Principal string
	// Address is the client's IP address. With the zero value, only ACLs for the host "*" match.
	Address netip.Addr
}

// ParseHost returns the addresses that the host of an ACL names: an IP address, or a range such as 10.0.0.0/8
// (KIP-1276). For "*" it returns the zero value.
func ParseHost(host string) (addresses netip.Prefix, ok bool) {
	if strings.Contains(host, "/") {
		addresses, err := netip.ParsePrefix(host)
		return addresses.Masked(), err == nil && !addresses.Addr().Is4In6() // no client has such an address; see keyOf
	}
	// An IPv6 zone such as %eth0 has a meaning on one machine only, and its length is unbounded.
	address, err := netip.ParseAddr(host)
	return keyOf(Client{Address: address}).host, host == wildcard || err == nil && address.Zone() == ""
}

// clientKey orders rules. It starts with a hash of the principal, so that a search does not load the names that it
// skips. The hosts of a principal go from "*" over ever smaller ranges to single addresses.
type clientKey struct {
	hash      uint64
	principal string
	host      netip.Prefix
}

// keyOf returns the key of a client. It normalises the address, so that ::ffff:10.0.0.1 equals 10.0.0.1.
func keyOf(c Client) clientKey {
	address := c.Address.Unmap()
	return clientKey{xxh3.HashString(c.Principal), c.Principal, netip.PrefixFrom(address, address.BitLen())}
}

var wildcardKey = keyOf(Client{Principal: wildcardPrincipal})

func (k *clientKey) compare(other *clientKey) int {
	if k.hash != other.hash {
		return cmp.Compare(k.hash, other.hash)
	}
	return cmp.Or(strings.Compare(k.principal, other.principal),
		cmp.Compare(k.host.Bits(), other.host.Bits()), k.host.Addr().Compare(other.host.Addr()))
}

func (k *clientKey) samePrincipal(other *clientKey) bool {
	return k.hash == other.hash && k.principal == other.principal
}

// rule is an ACL without its resource pattern.
type rule struct {
	// client has the zero host for the host "*".
	client          clientKey
	allowed, denied Operations
	id              fsm.UUID
}

func ruleOf(a fsm.ACL) rule {
	host, ok := ParseHost(a.Host)
	r := rule{client: clientKey{xxh3.HashString(a.Principal), a.Principal, host}, id: a.ID}
	switch {
	case !ok:
		// Kafka accepts a host name in an ACL, but compares only IP addresses. Such an ACL matches no client.
	case a.Permission == permissionAllow:
		r.allowed = Operation(a.Operation).named()
	default:
		r.denied = Operation(a.Operation).named()
	}
	return r
}

// rules are the ACLs of one resource pattern. They are sorted by client, because a single topic can have an ACL for
// each of thousands of users. A published list is never modified.
type rules []rule

// edited returns a copy of the list with the given changes.
func (list rules) edited(added rules, removed map[fsm.UUID]bool) rules {
	kept := slices.DeleteFunc(slices.Clone(list), func(r rule) bool { return removed[r.id] })
	result := slices.Concat(kept, added)
	slices.SortFunc(result, func(a, b rule) int {
		return cmp.Or(a.client.compare(&b.client), bytes.Compare(a.id[:], b.id[:]))
	})
	return result
}

// match adds the rules that match a client to p. It searches once for each size of range that the principal has.
func (list rules) match(c clientKey, p *Permissions) {
	if len(list) == 0 {
		return
	}
	p.covered = true
	for _, key := range [...]clientKey{c, wildcardKey} {
		key.host = netip.Prefix{}
		for rest := list.collect(key, p); len(rest) > 0 && rest[0].client.samePrincipal(&key); {
			bits := rest[0].client.host.Bits()
			if bits > c.host.Bits() {
				break // the client has no address, or these are IPv6 ranges
			}
			key.host = netip.PrefixFrom(c.host.Addr(), bits).Masked()
			rest = rest.collect(key, p)
			rest = rest[sort.Search(len(rest), func(i int) bool { return !rest[i].client.samePrincipal(&key) || rest[i].client.host.Bits() > bits }):]
		}
	}
}

// collect adds the rules for exactly this client to p, and returns the rules after them.
func (list rules) collect(c clientKey, p *Permissions) rules {
	i := sort.Search(len(list), func(i int) bool { return list[i].client.compare(&c) >= 0 })
	for ; i < len(list) && list[i].client == c; i++ {
		p.allowed |= list[i].allowed
		p.denied |= list[i].denied
	}
	return list[i:]
}
