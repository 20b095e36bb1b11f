package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"runtime"
	"sort"
)

// The file layout, from bbolt's page.go and meta.go. Numbers use the machine's byte order.
const (
	pageHeaderBytes = 16
	elementBytes    = 16
	metaBytes       = 64
	bucketBytes     = 16

	branchPage = 0x01
	leafPage   = 0x02
	metaPage   = 0x04

	bucketElement = 0x01

	boltMagic   = 0xED0CDAED
	boltVersion = 2
)

// These limits keep a damaged file from using unbounded memory or time (I20).
const (
	// maxPageBytes limits a page including its overflow. A page holds only a few 1 MiB entries.
	maxPageBytes = 64 << 20
	// maxDepth stops cycles. A real tree of this depth would not fit on a disk.
	maxDepth = 32
	// maxLeafRetries limits how often a leaf is reread because the writer committed during the read.
	maxLeafRetries = 10_000
)

var (
	errBoltDamaged = errors.New("the file is damaged")
	errNoBucket    = errors.New("no such bucket")
	// errBoltBusy is returned after maxLeafRetries.
	errBoltBusy = errors.New("the file changes too fast to be read")
)

// boltReader reads a bbolt file while another process writes it. bbolt's own read-only mode cannot do this, because it
// waits for the writer's file lock (docs/internals/design/raft.md#the-store).
//
// bbolt is copy-on-write: it never overwrites a page that the last committed transaction references. A read is
// therefore valid if the meta pages show the same transaction before and after it. boltReader checks this for each leaf
// and retries the leaf otherwise. A scan of several leaves is consistent only if the writer does nothing but append.
//
// A boltReader is not safe for concurrent use.
type boltReader struct {
	f        *os.File
	pageSize int64
}

func openBoltReader(path string) (*boltReader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	b := &boltReader{f: f}
	if err := b.findPageSize(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return b, nil
}

// Close closes the file.
func (b *boltReader) Close() error { return b.f.Close() }

// boltMeta holds the fields of a meta page that the reader needs.
type boltMeta struct {
	root uint64 // page of the root bucket
	tx   uint64 // transaction id
}

// findPageSize reads the page size from the first meta page. If that is damaged, it searches for the second one at each
// possible page size.
func (b *boltReader) findPageSize() error {
	for _, at := range []int64{0, 1 << 10, 1 << 11, 1 << 12, 1 << 13, 1 << 14, 1 << 15, 1 << 16} {
		if _, size, err := b.metaAt(at); err == nil && (at == 0 || at == size) {
			b.pageSize = size
			return nil
		}
	}
	return fmt.Errorf("%w: neither of its meta pages can be read", errBoltDamaged)
}

func (b *boltReader) metaAt(at int64) (boltMeta, int64, error) {
	var page [pageHeaderBytes + metaBytes]byte
	if _, err := b.f.ReadAt(page[:], at); err != nil {
		return boltMeta{}, 0, err
	}
	m := page[pageHeaderBytes:]
	sum := fnv.New64a()
	sum.Write(m[:56])
	order := binary.NativeEndian
	size := int64(order.Uint32(m[8:]))
	switch {
	case order.Uint16(page[8:])&metaPage == 0, order.Uint32(m) != boltMagic,
		order.Uint32(m[4:]) != boltVersion, order.Uint64(m[56:]) != sum.Sum64():
		return boltMeta{}, 0, fmt.Errorf("%w: invalid meta page at byte %d", errBoltDamaged, at)
	case size < 512 || size > 1<<16 || size&(size-1) != 0:
		return boltMeta{}, 0, fmt.Errorf("%w: invalid page size %d", errBoltDamaged, size)
	}
	return boltMeta{root: order.Uint64(m[16:]), tx: order.Uint64(m[48:])}, size, nil
}

// last returns the meta page of the last committed transaction.
func (b *boltReader) last() (boltMeta, error) {
	first, _, errFirst := b.metaAt(0)
	second, _, errSecond := b.metaAt(b.pageSize)
	switch {
	case errFirst != nil && errSecond != nil:
		return boltMeta{}, errFirst
	case errFirst != nil || errSecond == nil && second.tx > first.tx:
		return second, nil
	}
	return first, nil
}

// Each visits the keys >= from of a top-level bucket, in order. visit may keep key and value.
func (b *boltReader) Each(bucket string, from []byte, visit func(key, value []byte) error) error {
	for {
		l, err := b.stableLeaf(bucket, from)
		if err != nil {
			return err
		}
		for _, e := range l.elements {
			if err := visit(e.key, e.value); err != nil {
				return err
			}
		}
		if l.next == nil {
			return nil
		}
		if bytes.Compare(l.next, from) <= 0 {
			return fmt.Errorf("%w: branch keys are out of order", errBoltDamaged)
		}
		from = l.next
	}
}

// stableLeaf calls leafFrom until no commit happens during the read.
func (b *boltReader) stableLeaf(bucket string, from []byte) (boltLeaf, error) {
	before, err := b.last()
	for range maxLeafRetries {
		if err != nil {
			return boltLeaf{}, err
		}
		l, readErr := b.leafFrom(before, bucket, from)
		now, metaErr := b.last()
		if metaErr == nil && now == before {
			return l, readErr
		}
		before, err = now, metaErr
		runtime.Gosched()
	}
	return boltLeaf{}, errBoltBusy
}

// readPage reads a page with its overflow and checks its id.
func (b *boltReader) readPage(id uint64) ([]byte, error) {
	if id > uint64(1<<62)/uint64(b.pageSize) {
		return nil, fmt.Errorf("%w: page id %d is out of range", errBoltDamaged, id)
	}
	at := int64(id) * b.pageSize
	page := make([]byte, b.pageSize)
	if err := b.readAt(page, at); err != nil {
		return nil, err
	}
	if got := binary.NativeEndian.Uint64(page); got != id {
		return nil, fmt.Errorf("%w: page %d has id %d in its header", errBoltDamaged, id, got)
	}
	overflow := int64(binary.NativeEndian.Uint32(page[12:]))
	if overflow == 0 {
		return page, nil
	}
	if overflow > maxPageBytes/b.pageSize {
		return nil, fmt.Errorf("%w: page %d has %d pages of overflow", errBoltDamaged, id, overflow)
	}
	whole := make([]byte, (overflow+1)*b.pageSize)
	return whole, b.readAt(whole, at)
}

func (b *boltReader) readAt(p []byte, at int64) error {
	_, err := b.f.ReadAt(p, at)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: the file is shorter than %d bytes", errBoltDamaged, at+int64(len(p)))
	}
	return err
}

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
