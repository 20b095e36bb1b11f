package authorizer

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"sort"
	"strings"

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

// canonical removes the differences between spellings of an address, such as ::ffff:10.0.0.1 and 10.0.0.1.
func canonical(address netip.Addr) netip.Addr { return address.Unmap().WithZone("") }

func compareClients(a, b Client) int {
	if c := strings.Compare(a.Principal, b.Principal); c != 0 {
		return c
	}
	return a.Address.Compare(b.Address)
}

// rule is an ACL without its resource pattern.
type rule struct {
	// client has the zero Address for the host "*".
	client          Client
	allowed, denied Operations
	id              fsm.UUID
}

func ruleOf(a fsm.ACL) rule {
	address, err := netip.ParseAddr(a.Host)
	r := rule{client: Client{a.Principal, canonical(address)}, id: a.ID}
	switch {
	case err != nil && a.Host != wildcard:
		// Kafka stores host names, but compares only addresses. Such an ACL matches no client.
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
		return cmp.Or(compareClients(a.client, b.client), bytes.Compare(a.id[:], b.id[:]))
	})
	return result
}

// match adds the rules that match a client to p.
func (list rules) match(c Client, p *Permissions) {
	if len(list) == 0 {
		return
	}
	p.covered = true
	for _, principal := range [...]string{c.Principal, wildcardPrincipal} {
		rest := list.collect(Client{Principal: principal}, p)
		if len(rest) > 0 && rest[0].client.Principal == principal { // the principal has rules for single hosts
			rest.collect(Client{principal, c.Address}, p)
		}
	}
}

// collect adds the rules for exactly this client to p, and returns the rules after them.
func (list rules) collect(c Client, p *Permissions) rules {
	i := sort.Search(len(list), func(i int) bool { return compareClients(list[i].client, c) >= 0 })
	for ; i < len(list) && list[i].client == c; i++ {
		p.allowed |= list[i].allowed
		p.denied |= list[i].denied
	}
	return list[i:]
}
