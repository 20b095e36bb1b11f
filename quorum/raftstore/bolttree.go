package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sort"
)

// boltElement is one key of a leaf.
type boltElement struct {
	key, value []byte
	bucket     bool
}

// boltLeaf is the result of a search.
type boltLeaf struct {
	// elements holds the leaf's keys at or after the search key.
	elements []boltElement
	// next is the first key of the next leaf, or nil.
	next []byte
}

// leafFrom searches a bucket for the key from, in the tree of one transaction.
func (b *boltReader) leafFrom(state boltMeta, bucket string, from []byte) (boltLeaf, error) {
	found, err := b.search(state.root, []byte(bucket))
	if err != nil {
		return boltLeaf{}, err
	}
	if len(found.elements) == 0 || string(found.elements[0].key) != bucket || !found.elements[0].bucket {
		return boltLeaf{}, fmt.Errorf("%w: %q", errNoBucket, bucket)
	}
	value := found.elements[0].value
	if len(value) < bucketBytes {
		return boltLeaf{}, fmt.Errorf("%w: bucket %q has %d bytes", errBoltDamaged, bucket, len(value))
	}
	root := binary.NativeEndian.Uint64(value)
	if root != 0 {
		return b.search(root, from)
	}
	elements, err := leafElements(value[bucketBytes:]) // small buckets are stored inline
	if err != nil {
		return boltLeaf{}, err
	}
	return boltLeaf{elements: elementsFrom(elements, from)}, nil
}

// search descends from page to the leaf that covers key.
func (b *boltReader) search(page uint64, key []byte) (boltLeaf, error) {
	var next []byte
	for range maxDepth {
		data, err := b.readPage(page)
		if err != nil {
			return boltLeaf{}, err
		}
		switch flags := binary.NativeEndian.Uint16(data[8:]); {
		case flags&leafPage != 0:
			elements, err := leafElements(data)
			if err != nil {
				return boltLeaf{}, fmt.Errorf("page %d: %w", page, err)
			}
			return boltLeaf{elements: elementsFrom(elements, key), next: next}, nil
		case flags&branchPage != 0:
			child, after, err := branchChild(data, key)
			if err != nil {
				return boltLeaf{}, fmt.Errorf("page %d: %w", page, err)
			}
			page = child
			if after != nil {
				next = after
			}
		default:
			return boltLeaf{}, fmt.Errorf("%w: page %d has flags %#x, want a branch or leaf", errBoltDamaged, page, flags)
		}
	}
	return boltLeaf{}, fmt.Errorf("%w: the tree is deeper than %d pages", errBoltDamaged, maxDepth)
}

// elementsFrom returns the elements with keys >= from.
func elementsFrom(elements []boltElement, from []byte) []boltElement {
	i := sort.Search(len(elements), func(i int) bool { return bytes.Compare(elements[i].key, from) >= 0 })
	return elements[i:]
}

// leafElements reads a leaf page.
func leafElements(page []byte) ([]boltElement, error) {
	n, err := elementCount(page)
	if err != nil {
		return nil, err
	}
	order := binary.NativeEndian
	list := make([]boltElement, n)
	for i := range list {
		at := pageHeaderBytes + i*elementBytes
		head := page[at:]
		flags, pos, keyLen, valueLen := order.Uint32(head), uint64(order.Uint32(head[4:])), uint64(order.Uint32(head[8:])), uint64(order.Uint32(head[12:]))
		start := uint64(at) + pos
		if start+keyLen+valueLen > uint64(len(page)) {
			return nil, fmt.Errorf("%w: element %d extends past its page", errBoltDamaged, i)
		}
		list[i] = boltElement{key: page[start : start+keyLen], value: page[start+keyLen : start+keyLen+valueLen], bucket: flags&bucketElement != 0}
		if i > 0 && bytes.Compare(list[i-1].key, list[i].key) >= 0 {
			return nil, fmt.Errorf("%w: element %d is out of order", errBoltDamaged, i)
		}
	}
	return list, nil
}

// branchChild returns the child page that covers key, and the first key of the next child.
func branchChild(page, key []byte) (child uint64, next []byte, err error) {
	n, err := elementCount(page)
	if err != nil {
		return 0, nil, err
	}
	order := binary.NativeEndian
	keys, pages := make([][]byte, n), make([]uint64, n)
	for i := range n {
		at := pageHeaderBytes + i*elementBytes
		head := page[at:]
		start, keyLen := uint64(at)+uint64(order.Uint32(head)), uint64(order.Uint32(head[4:]))
		if start+keyLen > uint64(len(page)) {
			return 0, nil, fmt.Errorf("%w: element %d extends past its page", errBoltDamaged, i)
		}
		keys[i], pages[i] = page[start:start+keyLen], order.Uint64(head[8:])
		if i > 0 && bytes.Compare(keys[i-1], keys[i]) >= 0 {
			return 0, nil, fmt.Errorf("%w: element %d is out of order", errBoltDamaged, i)
		}
	}
	if n == 0 {
		return 0, nil, fmt.Errorf("%w: empty branch page", errBoltDamaged)
	}
	// The first child also covers keys smaller than its own first key.
	after := max(sort.Search(n, func(i int) bool { return bytes.Compare(keys[i], key) > 0 }), 1)
	if after < n {
		next = keys[after]
	}
	return pages[after-1], next, nil
}

// elementCount returns the number of elements in a page and checks that their headers fit.
func elementCount(page []byte) (int, error) {
	if len(page) < pageHeaderBytes {
		return 0, fmt.Errorf("%w: page has only %d bytes", errBoltDamaged, len(page))
	}
	n := int(binary.NativeEndian.Uint16(page[10:]))
	if pageHeaderBytes+n*elementBytes > len(page) {
		return 0, fmt.Errorf("%w: %d elements do not fit a page of %d bytes", errBoltDamaged, n, len(page))
	}
	return n, nil
}
