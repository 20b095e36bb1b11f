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
	case order.Uint16(page[8:])&metaPage == 0, order.Uint32(m) != boltMagic, order.Uint32(m[4:]) != boltVersion, order.Uint64(m[56:]) != sum.Sum64():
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

// Get returns the value of key, or nil.
func (b *boltReader) Get(bucket string, key []byte) ([]byte, error) {
	l, err := b.stableLeaf(bucket, key)
	if err != nil {
		return nil, err
	}
	if len(l.elements) > 0 && string(l.elements[0].key) == string(key) {
		return l.elements[0].value, nil
	}
	return nil, nil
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
