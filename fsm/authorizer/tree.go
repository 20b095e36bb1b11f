package authorizer

import (
	"math/bits"
	"slices"
	"strings"
)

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
