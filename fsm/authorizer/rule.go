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

// clientKey orders rules. It starts with a hash of the principal, so that a search does not load the names that it skips.
type clientKey struct {
	hash uint64
	Client
}

// keyOf returns the key of a client. It normalises the address, so that ::ffff:10.0.0.1 equals 10.0.0.1.
func keyOf(c Client) clientKey {
	return clientKey{xxh3.HashString(c.Principal), Client{c.Principal, c.Address.Unmap().WithZone("")}}
}

var wildcardKey = keyOf(Client{Principal: wildcardPrincipal})

func (k *clientKey) compare(other *clientKey) int {
	if k.hash != other.hash {
		return cmp.Compare(k.hash, other.hash)
	}
	return cmp.Or(strings.Compare(k.Principal, other.Principal), k.Address.Compare(other.Address))
}

// rule is an ACL without its resource pattern.
type rule struct {
	// client has the zero Address for the host "*".
	client          clientKey
	allowed, denied Operations
	id              fsm.UUID
}

func ruleOf(a fsm.ACL) rule {
	address, err := netip.ParseAddr(a.Host)
	r := rule{client: keyOf(Client{a.Principal, address}), id: a.ID}
	switch {
	case err != nil && a.Host != wildcard:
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

// match adds the rules that match a client to p.
func (list rules) match(c clientKey, p *Permissions) {
	if len(list) == 0 {
		return
	}
	p.covered = true
	for _, key := range [...]clientKey{c, wildcardKey} {
		key.Address = netip.Addr{}
		if rest := list.collect(key, p); len(rest) > 0 && rest[0].client.hash == key.hash { // rules for single hosts follow
			key.Address = c.Address
			rest.collect(key, p)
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
