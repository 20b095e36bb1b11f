package authorizer

import (
	"github.com/benbjohnson/immutable"

	"github.com/skiffmq/skiff/fsm"
)

// Index holds the ACLs of one image, arranged for lookups. It is immutable. An update shares all unchanged parts with
// the previous index, so requests need no lock.
//
// In a radix tree, all prefixes of a name lie on the path to that name. A lookup therefore takes one descent, however
// many ACLs and prefix lengths there are.
type Index struct {
	acls fsm.ACLSet
	// names has one tree for each resource type.
	names [len(resourceTypes)]node
	// wildcards has the ACLs for the literal name "*", by resource type.
	wildcards [len(resourceTypes)]rules
	// writers has the patterns of the ACLs that allow writing to topics, by writerKey.
	writers *immutable.SortedMap[string, pattern]
}

// pattern is the resource pattern of an ACL.
type pattern struct {
	Resource
	prefixed bool
}

// patternOf returns the resource pattern of an ACL. It returns false if this build does not know the ACL's resource
// type or pattern type.
func patternOf(a fsm.ACL) (pattern, bool) {
	p := pattern{Resource{ResourceType(a.ResourceType), a.ResourceName}, a.PatternType == patternPrefixed}
	return p, p.Type.known() && (p.prefixed || a.PatternType == patternLiteral)
}

func (p pattern) isWildcard() bool { return !p.prefixed && p.Name == wildcard }

func writerPrefix(principal string) string { return principal + "\x00" }

func writerKey(a fsm.ACL) string { return writerPrefix(a.Principal) + string(a.ID[:]) }

// NewIndex returns the index of a set of ACLs.
func NewIndex(acls fsm.ACLSet) *Index {
	empty := &Index{writers: immutable.NewSortedMap[string, pattern](nil)}
	return empty.Update(acls, acls.ChangedSince(empty.acls))
}

// ACLs returns the set that the index holds.
func (x *Index) ACLs() fsm.ACLSet { return x.acls }

// Update returns the index of acls. changed must list, once each, all ids in which acls differs from x.ACLs(), as
// fsm.SecurityDelta does. The result equals NewIndex(acls) (I11).
func (x *Index) Update(acls fsm.ACLSet, changed []fsm.UUID) *Index {
	// The changes are grouped by pattern, so that a long list of rules is copied only once.
	added, removed := make(map[pattern]rules), make(map[fsm.UUID]bool)
	next := *x
	next.acls = acls
	for _, id := range changed {
		old, existed := x.acls.Get(id)
		if p, known := patternOf(old); existed && known {
			removed[id] = true
			if added[p] == nil {
				added[p] = rules{}
			}
			next.writers = next.writers.Delete(writerKey(old))
		}
		now, exists := acls.Get(id)
		if p, known := patternOf(now); exists && known {
			r := ruleOf(now)
			added[p] = append(added[p], r)
			if p.Type == TypeTopic && r.allowed.Has(Write) {
				next.writers = next.writers.Set(writerKey(now), p)
			}
		}
	}
	for p, list := range added {
		switch {
		case p.isWildcard():
			next.wildcards[p.Type] = x.wildcards[p.Type].edited(list, removed)
		case p.prefixed:
			next.names[p.Type].edit(p.Name, func(n *node) { n.prefixed = n.prefixed.edited(list, removed) })
		default:
			next.names[p.Type].edit(p.Name, func(n *node) { n.literal = n.literal.edited(list, removed) })
		}
	}
	return &next
}
