package authorizer

import (
	iradix "github.com/hashicorp/go-immutable-radix"

	"github.com/skiffmq/skiff/fsm"
)

// Index holds the ACLs of one image, arranged for lookups. It is immutable. An update shares all unchanged parts with
// the previous index, so requests need no lock.
//
// In a radix tree, all prefixes of a name lie on the path to that name. A lookup therefore takes one descent, however
// many ACLs and prefix lengths there are.
type Index struct {
	acls fsm.ACLSet
	// names maps a resourceKey to *patterns.
	names *iradix.Tree
	// wildcards has the ACLs for the literal name "*", by resource type.
	wildcards [len(resourceTypes)]rules
	// writers maps a writerKey to the fsm.ACL. It has the ACLs that allow writing to topics.
	writers *iradix.Tree
}

// patterns holds the ACLs of one resource name. Invariant: at least one list is not empty.
type patterns struct{ literal, prefixed rules }

// pattern is the resource pattern of an ACL.
type pattern struct {
	Resource
	prefixed bool
}

// patternOf returns false if this build does not know the ACL's resource type or pattern type.
func patternOf(a fsm.ACL) (pattern, bool) {
	p := pattern{Resource{ResourceType(a.ResourceType), a.ResourceName}, a.PatternType == patternPrefixed}
	return p, p.Type.known() && (p.prefixed || a.PatternType == patternLiteral)
}

func (p pattern) isWildcard() bool { return !p.prefixed && p.Name == wildcard }

func resourceKey(buf []byte, r Resource) []byte { return append(append(buf, byte(r.Type)), r.Name...) }

func writerPrefix(principal string) []byte { return append([]byte(principal), 0) }

func writerKey(a fsm.ACL) []byte { return append(writerPrefix(a.Principal), a.ID[:]...) }

// NewIndex returns the index of a set of ACLs.
func NewIndex(acls fsm.ACLSet) *Index {
	empty := &Index{names: iradix.New(), writers: iradix.New()}
	return empty.Update(acls, acls.ChangedSince(empty.acls))
}

// ACLs returns the set that the index holds.
func (x *Index) ACLs() fsm.ACLSet { return x.acls }

// Update returns the index of acls. changed must list, once each, all ids in which acls differs from x.ACLs(), as
// fsm.SecurityDelta does. The result equals NewIndex(acls) (I11).
func (x *Index) Update(acls fsm.ACLSet, changed []fsm.UUID) *Index {
	// The changes are grouped by pattern, so that a long list of rules is copied only once.
	added, removed := make(map[pattern]rules), make(map[fsm.UUID]bool)
	writers := x.writers.Txn()
	for _, id := range changed {
		old, existed := x.acls.Get(id)
		if p, known := patternOf(old); existed && known {
			removed[id] = true
			if added[p] == nil {
				added[p] = rules{}
			}
			writers.Delete(writerKey(old))
		}
		now, exists := acls.Get(id)
		if p, known := patternOf(now); exists && known {
			r := ruleOf(now)
			added[p] = append(added[p], r)
			if p.Type == TypeTopic && r.allowed.Has(Write) {
				writers.Insert(writerKey(now), now)
			}
		}
	}
	next := &Index{acls: acls, wildcards: x.wildcards, writers: writers.CommitOnly()}
	names := x.names.Txn()
	for p, list := range added {
		if p.isWildcard() {
			next.wildcards[p.Type] = x.wildcards[p.Type].edited(list, removed)
		} else {
			editPattern(names, p, list, removed)
		}
	}
	next.names = names.CommitOnly()
	return next
}

func editPattern(names *iradix.Txn, p pattern, added rules, removed map[fsm.UUID]bool) {
	key := resourceKey(nil, p.Resource)
	var lists patterns
	if old, ok := names.Get(key); ok {
		lists = *old.(*patterns)
	}
	if p.prefixed {
		lists.prefixed = lists.prefixed.edited(added, removed)
	} else {
		lists.literal = lists.literal.edited(added, removed)
	}
	if len(lists.literal)+len(lists.prefixed) == 0 {
		names.Delete(key)
		return
	}
	names.Insert(key, &lists)
}
