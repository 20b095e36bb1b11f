// Package authorizer decides whether the ACLs of an image allow an operation. It is pure.
//
// The rules are those of Kafka's StandardAuthorizer (KIP-801):
//
//  1. An ACL covers a resource of its type if it has the same name, the literal name "*", or a prefix of the name.
//  2. It matches a client if its principal is the client's or "User:*", and its host is "*", the client's address, or a
//     range with that address.
//  3. Allowing Read, Write, Delete or Alter also allows Describe. Allowing AlterConfigs also allows DescribeConfigs.
//     Denying an operation denies no other.
//  4. One matching Deny wins over every Allow.
//
// Super users, the default for resources without ACLs and the audit log are in package fsm/access.
package authorizer

import (
	"math/bits"
	"slices"
	"strings"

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

// node is a persistent radix tree of resource names. The labels on the path to a node spell its name. The zero value is
// an empty tree. Invariant: every node except the root has rules, or at least two children.
//
// A lookup in a large tree mostly waits for memory. Children are therefore stored by value and found through a bitmap,
// which costs one cache miss for each level. hashicorp/go-immutable-radix needs three.
type node struct {
	label string
	// firstBytes has a bit for the first byte of each child's label. children is in the same order.
	firstBytes [4]uint64
	children   []node
	// literal and prefixed are the ACLs with this node's name.
	literal, prefixed rules
}

// find returns the index of the child whose label starts with b, or the index at which it would be inserted.
func (n *node) find(b byte) (i int, found bool) {
	for _, word := range n.firstBytes[:b/64] {
		i += bits.OnesCount64(word)
	}
	word, bit := n.firstBytes[b/64], uint64(1)<<(b%64)
	return i + bits.OnesCount64(word&(bit-1)), word&bit != 0
}

// walk visits the nodes whose names are prefixes of name. whole is true for name itself.
func (n *node) walk(name string, visit func(n *node, whole bool)) {
	rest, ok := strings.CutPrefix(name, n.label)
	for ok {
		visit(n, rest == "")
		if rest == "" {
			return
		}
		i, found := n.find(rest[0])
		if !found {
			return
		}
		n = &n.children[i]
		rest, ok = strings.CutPrefix(rest[1:], n.label[1:]) // most labels have one byte, and need not be loaded
	}
}

func (n *node) hasRules() bool { return len(n.literal)+len(n.prefixed) > 0 }

func (n *node) isEmpty() bool { return !n.hasRules() && len(n.children) == 0 }

// edit calls change for the node of a name, which it adds and removes as needed. It copies the path to that node, so
// earlier copies of n keep their contents.
func (n *node) edit(name string, change func(*node)) {
	if n.isEmpty() {
		n.label = name
	}
	common := 0
	for common < min(len(name), len(n.label)) && name[common] == n.label[common] {
		common++
	}
	if common < len(n.label) { // split the label
		old := *n
		old.label = old.label[common:]
		*n = node{label: name[:common]}
		n.editChild(old.label[0], func(child *node) { *child = old })
	}
	if rest := name[common:]; rest == "" {
		change(n)
	} else {
		n.editChild(rest[0], func(child *node) { child.edit(rest, change) })
	}
	switch {
	case n.isEmpty():
		*n = node{}
	case !n.hasRules() && len(n.children) == 1: // join the labels
		child := n.children[0]
		child.label = n.label + child.label
		*n = child
	}
}

// editChild calls change for a copy of the child whose label starts with b, or for a new one.
func (n *node) editChild(b byte, change func(*node)) {
	i, found := n.find(b)
	if found {
		n.children = slices.Clone(n.children)
	} else {
		n.children = slices.Concat(n.children[:i], []node{{}}, n.children[i:])
		n.firstBytes[b/64] |= 1 << (b % 64)
	}
	change(&n.children[i])
	if n.children[i].isEmpty() {
		n.children = slices.Concat(n.children[:i], n.children[i+1:])
		n.firstBytes[b/64] &^= 1 << (b % 64)
	}
}
