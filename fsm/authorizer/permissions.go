package authorizer

import "github.com/skiffmq/skiff/fsm"

// Permissions is what the ACLs say about one client and one resource.
type Permissions struct {
	allowed, denied Operations
	covered         bool
}

// Allowed returns the operations that an ACL allows and no ACL denies.
func (p Permissions) Allowed() Operations { return p.allowed.withImplied() &^ p.denied }

// Denied returns the operations that an ACL denies explicitly.
func (p Permissions) Denied() Operations { return p.denied }

// Covered reports whether the resource has any ACL, for any client. Kafka's allow.everyone.if.no.acl.found applies only
// to resources that have none.
func (p Permissions) Covered() bool { return p.covered }

// Permissions looks up a client's permissions on a resource. It does not allocate for names of up to 255 bytes.
func (x *Index) Permissions(c Client, r Resource) Permissions {
	return x.lookup(c, pattern{Resource: r})
}

// lookup combines the ACLs that cover every name of a pattern.
func (x *Index) lookup(c Client, target pattern) (p Permissions) {
	if !target.Type.known() {
		return Permissions{covered: true}
	}
	c.Address = canonical(c.Address)
	x.wildcards[target.Type].match(c, &p)
	var buf [256]byte
	key := resourceKey(buf[:0], target.Resource)
	x.names.Root().WalkPath(key, func(prefix []byte, value any) (stop bool) {
		lists := value.(*patterns)
		lists.prefixed.match(c, &p)
		if len(prefix) == len(key) && !target.prefixed {
			lists.literal.match(c, &p)
		}
		return false
	})
	return p
}

// AnyTopic returns permissions that allow Write if the client may write to at least one topic name. An idempotent
// producer needs that to get a producer id (KIP-679). They are Covered if all topic names are.
//
// An Allow counts unless one Deny covers its whole pattern. The search visits only the client's own ACLs, and usually
// ends at the first.
func (x *Index) AnyTopic(c Client) Permissions {
	all := x.lookup(c, pattern{Topic(""), true})
	found := all.allowed.Has(Write) || all.denied.Has(Write)
	for _, principal := range [...]string{c.Principal, wildcardPrincipal} {
		x.writers.Root().WalkPrefix(writerPrefix(principal), func(_ []byte, value any) (stop bool) {
			if p, _ := patternOf(value.(fsm.ACL)); !found && x.lookup(c, p).Allowed().Has(Write) {
				all.allowed, found = setOf(Write), true
			}
			return found
		})
	}
	return all
}
