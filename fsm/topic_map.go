package fsm

import (
	"encoding/binary"
	"iter"
	"slices"
)

// topicMapWidth is the maximum number of entries or children of a node. Wider nodes would make each change copy more.
const topicMapWidth = 32

// topicMap is a persistent sorted map keyed by topic id. It is a copy-on-write B+tree. Copying the struct takes a
// snapshot in constant time. The zero value is an empty map.
//
// Every write names an edition, and each fold has its own. A node is copied the first time an edition changes it, and
// modified in place after that. An entry that changes half of all topics therefore copies each node once. A copy of the
// map is stable only after its edition has finished writing.
//
// Two libraries were rejected. The maps of benbjohnson/immutable copy a path for every single change. Copy
// in tidwall/btree writes to the original tree, so goroutines could not copy a published image concurrently.
//
// In this diagram, each node shows its edition. Edition 2 has changed an id in leaf B:
//
//	old image:  root(1)      new image:  root(2)
//	            /    \                   /    \
//	         A(1)    B(1)             A(1)    B(2)
//
// Both images share A. A second change in B copies nothing, and a change in A copies only A.
type topicMap[V any] struct {
	root *topicNode[V]
	size int
}

// edition identifies a writer by its address. It has a field because pointers to zero-size values may be equal.
//
// A counter would need state that all images share, because two folds can start from the same image. An address is
// unique without that, and Go does not reuse it while a node points to it. No step freezes the nodes: they become
// immutable when the fold stops using its edition.
type edition struct{ _ byte }

// topicNode is a leaf if children is nil. Invariant: all leaves have the same depth, and no node is empty.
type topicNode[V any] struct {
	edition *edition
	// entries of a leaf, sorted by id.
	entries []topicEntry[V]
	// children of an inner node, sorted by from.
	children []topicChild[V]
}

type topicEntry[V any] struct {
	id    UUID
	value V
}

// topicChild is a subtree. Invariant: from is at most the smallest id in the subtree, and greater than every id in the
// previous one. The first child's from is unused.
type topicChild[V any] struct {
	from UUID
	node *topicNode[V]
}

// before reports whether u sorts before v in byte order.
func (u UUID) before(v UUID) bool {
	a, b := binary.BigEndian.Uint64(u[:8]), binary.BigEndian.Uint64(v[:8])
	if a != b {
		return a < b
	}
	return binary.BigEndian.Uint64(u[8:]) < binary.BigEndian.Uint64(v[8:])
}

func (m topicMap[V]) len() int { return m.size }

func (m topicMap[V]) get(id UUID) (V, bool) {
	n := m.root
	for n != nil && n.children != nil {
		n = n.children[n.childOf(id)].node
	}
	if n != nil {
		if i, found := n.find(id); found {
			return n.entries[i].value, true
		}
	}
	var none V
	return none, false
}

// all yields the entries in order of the ids.
func (m topicMap[V]) all() iter.Seq2[UUID, V] {
	return func(yield func(UUID, V) bool) { m.root.walk(yield) }
}

func (n *topicNode[V]) walk(yield func(UUID, V) bool) bool {
	if n == nil {
		return true
	}
	for i := range n.children {
		if !n.children[i].node.walk(yield) {
			return false
		}
	}
	for i := range n.entries {
		if !yield(n.entries[i].id, n.entries[i].value) {
			return false
		}
	}
	return true
}

// find returns the index of id in a leaf, or the index at which it would be inserted.
func (n *topicNode[V]) find(id UUID) (int, bool) {
	low, high := 0, len(n.entries)
	for low < high {
		mid := (low + high) / 2
		if n.entries[mid].id.before(id) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < len(n.entries) && n.entries[low].id == id
}

// childOf returns the index of the child whose range contains id.
func (n *topicNode[V]) childOf(id UUID) int {
	low, high := 1, len(n.children)
	for low < high {
		mid := (low + high) / 2
		if id.before(n.children[mid].from) {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low - 1
}

// at returns a pointer through which edition e may modify the value of id, or nil if id is not in the map.
//
// It copies the path even if id is missing, so use get for reading. The pointer is valid until the next set or remove.
func (m *topicMap[V]) at(e *edition, id UUID) *V {
	if m.root == nil {
		return nil
	}
	m.root = m.root.owned(e)
	n := m.root
	for n.children != nil {
		child := &n.children[n.childOf(id)]
		child.node = child.node.owned(e)
		n = child.node
	}
	if i, found := n.find(id); found {
		return &n.entries[i].value
	}
	return nil
}

// set writes one entry.
func (m *topicMap[V]) set(e *edition, id UUID, v V) {
	if m.root == nil {
		m.root = &topicNode[V]{edition: e}
	}
	root, split, added := m.root.set(e, id, v)
	if split.node != nil {
		root = &topicNode[V]{edition: e, children: []topicChild[V]{{node: root}, split}}
	}
	m.root = root
	if added {
		m.size++
	}
}

// set returns the replacement for n and, if n overflowed, its new right sibling.
func (n *topicNode[V]) set(e *edition, id UUID, v V) (self *topicNode[V], split topicChild[V], added bool) {
	self = n.owned(e)
	if self.children == nil {
		i, found := self.find(id)
		if found {
			self.entries[i].value = v
			return self, split, false
		}
		self.entries = insertAt(self.entries, i, topicEntry[V]{id, v})
		return self, self.splitEntries(i), true
	}
	i := self.childOf(id)
	child, right, added := self.children[i].node.set(e, id, v)
	self.children[i].node = child
	if right.node == nil {
		return self, split, added
	}
	self.children = insertAt(self.children, i+1, right)
	return self, self.splitChildren(i + 1), added
}

// owned returns a node that the edition may write to.
func (n *topicNode[V]) owned(e *edition) *topicNode[V] {
	if n.edition == e {
		return n
	}
	c := &topicNode[V]{edition: e}
	if n.children != nil {
		c.children = append(make([]topicChild[V], 0, len(n.children)), n.children...)
	} else {
		c.entries = append(make([]topicEntry[V], 0, len(n.entries)), n.entries...)
	}
	return c
}

// splitEntries splits a leaf that has overflowed after an insert at index at.
func (n *topicNode[V]) splitEntries(at int) topicChild[V] {
	if len(n.entries) <= topicMapWidth {
		return topicChild[V]{}
	}
	left, right := splitAt(n.entries, at)
	n.entries = left
	return topicChild[V]{from: right[0].id, node: &topicNode[V]{edition: n.edition, entries: right}}
}

// splitChildren is splitEntries for an inner node.
func (n *topicNode[V]) splitChildren(at int) topicChild[V] {
	if len(n.children) <= topicMapWidth {
		return topicChild[V]{}
	}
	left, right := splitAt(n.children, at)
	n.children = left
	return topicChild[V]{from: right[0].from, node: &topicNode[V]{edition: n.edition, children: right}}
}

// splitAt splits a list in the middle. After an insert at the end it splits off only the last element, so that
// inserting ids in order produces full nodes.
func splitAt[T any](list []T, at int) (left, right []T) {
	cut := len(list) / 2
	if at == len(list)-1 {
		cut = len(list) - 1
	}
	right = append(make([]T, 0, topicMapWidth/2), list[cut:]...)
	return append(make([]T, 0, cut), list[:cut]...), right
}

// insertAt is like slices.Insert, but reserves less spare capacity, because most nodes are never modified again.
func insertAt[T any](list []T, i int, v T) []T {
	if len(list) == cap(list) {
		const spare = 4
		list = append(make([]T, 0, len(list)+spare), list...)
	}
	list = append(list, v)
	copy(list[i+1:], list[i:])
	list[i] = v
	return list
}

// remove deletes id if it is in the map.
//
// It looks the id up first, because topicNode.remove assumes that the id exists and would delete a neighbor.
func (m *topicMap[V]) remove(e *edition, id UUID) {
	if _, found := m.get(id); !found {
		return
	}
	m.root = m.root.remove(e, id)
	m.size--
	for m.root != nil && len(m.root.children) == 1 {
		m.root = m.root.children[0].node
	}
}

// remove returns the replacement for n, or nil if n became empty. Small nodes are not merged: topic ids are random, so
// new topics fill them again.
func (n *topicNode[V]) remove(e *edition, id UUID) *topicNode[V] {
	if n.children == nil {
		if len(n.entries) == 1 {
			return nil
		}
		self := n.owned(e)
		i, _ := self.find(id)
		self.entries = slices.Delete(self.entries, i, i+1)
		return self
	}
	i := n.childOf(id)
	child := n.children[i].node.remove(e, id)
	if child == nil && len(n.children) == 1 {
		return nil
	}
	self := n.owned(e)
	if child == nil {
		self.children = slices.Delete(self.children, i, i+1)
	} else {
		self.children[i].node = child
	}
	return self
}
