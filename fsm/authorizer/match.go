package authorizer

import "strings"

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

// Permissions looks up a client's permissions on a resource. It does not allocate.
func (x *Index) Permissions(c Client, r Resource) Permissions {
	return x.lookup(c, pattern{Resource: r})
}

// lookup combines the ACLs that cover every name of a pattern.
func (x *Index) lookup(c Client, target pattern) (p Permissions) {
	if !target.Type.known() {
		return Permissions{covered: true}
	}
	key := keyOf(c)
	x.wildcards[target.Type].match(key, &p)
	x.names[target.Type].walk(target.Name, func(n *node, whole bool) {
		n.prefixed.match(key, &p)
		if whole && !target.prefixed {
			n.literal.match(key, &p)
		}
	})
	return p
}

// AnyTopic returns permissions that allow Write if the client may write to at least one topic name. An idempotent
// producer needs that to get a producer id (KIP-679). The result is Covered only if one ACL applies to all topics.
//
// An Allow counts unless one Deny covers its whole pattern. The search visits only the client's own ACLs, and usually
// ends at the first.
func (x *Index) AnyTopic(c Client) Permissions {
	all := x.lookup(c, pattern{Topic(""), true})
	if all.allowed.Has(Write) || all.denied.Has(Write) {
		return all
	}
	for _, prefix := range [...]string{writerPrefix(c.Principal), writerPrefix(wildcardPrincipal)} {
		it := x.writers.Iterator()
		it.Seek(prefix)
		for key, p, ok := it.Next(); ok && strings.HasPrefix(key, prefix); key, p, ok = it.Next() {
			if x.lookup(c, p).Allowed().Has(Write) {
				all.allowed = setOf(Write)
				return all
			}
		}
	}
	return all
}
