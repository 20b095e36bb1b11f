package partlog

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"sort"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	indexSuffix = ".index"
	indexMagic  = "SKSI"
	// indexHeadBytes and indexEntryBytes are the encoded sizes of indexHead and indexEntry.
	indexHeadBytes  = 33
	indexEntryBytes = 16
)

// indexSuffixes name the files that are derived from a segment, and are deleted with it.
var indexSuffixes = []string{indexSuffix, abortedSuffix}

// indexEntry holds the file position of a batch. The index is sparse, with one entry per Options.IndexIntervalBytes. A
// lookup finds the nearest earlier entry and scans from there. The first batch has no entry.
//
// For example, a segment starts at offset 500. Each batch has 10 records and 3,000 bytes, and the interval is 4,096:
//
//	base offset   position   max timestamp   entry
//	500           0          70
//	510           3000       90
//	520           6000       80              {20, 6000, 90}
//	530           9000       95
//	540           12000      99              {40, 12000, 95}
//
// A read of offset 535 starts at position 6000 and skips one batch. A search for timestamp 92 also starts there,
// because no earlier batch has a timestamp above 90.
type indexEntry struct {
	// relative is the batch's base offset minus the segment's.
	relative uint32
	// position is the batch's byte position in the file.
	position uint32
	// newestBefore is the highest timestamp of the earlier batches in the segment. Record timestamps can be out of
	// order, but this running maximum is sorted and allows a binary search.
	newestBefore int64
}

// index is the in-memory index of a segment. It is immutable once published. An append publishes a longer index, which
// may share the same array.
//
// Sharing is safe because entries are only appended, and a reader stays within the length of its own slice.
type index struct {
	entries []indexEntry
}

// noEntries is the index of every segment that is smaller than one interval.
var noEntries = &index{}

// lastEntry returns the last of n entries that is early enough, or the start of the segment if there is none.
func lastEntry(n int, at func(i int) indexEntry, early func(indexEntry) bool) indexEntry {
	above := sort.Search(n, func(i int) bool { return !early(at(i)) })
	if above == 0 {
		return indexEntry{}
	}
	return at(above - 1)
}

func (x *index) seek(early func(indexEntry) bool) indexEntry {
	return lastEntry(len(x.entries), func(i int) indexEntry { return x.entries[i] }, early)
}

// indexHead is the header of an index file. Reads use an index only if base and logBytes match the segment.
//
// Close and checkpoints save the index of the active segment. Later appends leave that file alone, so its checksum is
// valid but its logBytes is too small. Only recovery uses it then (resume.go).
type indexHead struct {
	base, logBytes       int64
	newest, newestOffset int64
	// transactional says that the segment needs an index of aborted transactions.
	transactional bool
}

func (x *index) encode(head indexHead) []byte {
	be := binary.BigEndian
	out := make([]byte, 0, indexHeadBytes+len(x.entries)*indexEntryBytes)
	for _, v := range [...]int64{head.base, head.logBytes, head.newest, head.newestOffset} {
		out = be.AppendUint64(out, uint64(v))
	}
	if out = append(out, 0); head.transactional {
		out[indexHeadBytes-1] = 1
	}
	for _, e := range x.entries {
		out = be.AppendUint64(be.AppendUint32(be.AppendUint32(out, e.relative), e.position), uint64(e.newestBefore))
	}
	return out
}

func decodeIndexEntry(b []byte) indexEntry {
	be := binary.BigEndian
	return indexEntry{relative: be.Uint32(b), position: be.Uint32(b[4:]), newestBefore: int64(be.Uint64(b[8:]))}
}

func decodeIndex(b []byte) (*index, indexHead, error) {
	if len(b) < indexHeadBytes || (len(b)-indexHeadBytes)%indexEntryBytes != 0 {
		return nil, indexHead{}, fmt.Errorf("%w: an index cannot have %d bytes", disk.ErrDamaged, len(b))
	}
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	head := indexHead{field(0), field(1), field(2), field(3), b[indexHeadBytes-1] != 0}
	entries := make([]indexEntry, (len(b)-indexHeadBytes)/indexEntryBytes)
	for i := range entries {
		e := decodeIndexEntry(b[indexHeadBytes+i*indexEntryBytes:])
		sorted := i == 0 || e.relative > entries[i-1].relative && e.position > entries[i-1].position &&
			e.newestBefore >= entries[i-1].newestBefore
		if !sorted || int64(e.position) >= head.logBytes {
			return nil, indexHead{}, fmt.Errorf("%w: entry %d is out of order", disk.ErrDamaged, i)
		}
		entries[i] = e
	}
	return &index{entries: entries}, head, nil
}

func segmentFile(dir string, base int64, suffix string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", base, suffix))
}

func readIndexFile(fsys vfs.FS, dir string, base int64) (*index, indexHead, error) {
	body, err := readSmallFile(fsys, segmentFile(dir, base, indexSuffix), indexMagic)
	if err != nil {
		return nil, indexHead{}, err
	}
	return decodeIndex(body)
}

// indexBuilder builds an index from batches in log order.
type indexBuilder struct {
	base, interval int64
	entries        []indexEntry
	// indexedAt is the position of the last entry.
	indexedAt            int64
	newest, newestOffset int64
	// transactional is true once a batch can open or end a transaction.
	transactional bool
}

func newIndexBuilder(base int64, interval int) indexBuilder {
	return indexBuilder{base: base, interval: int64(interval), newest: noTimestamp, newestOffset: NoOffset}
}

func (b *indexBuilder) add(h recordbatch.Header, position int64) {
	b.transactional = b.transactional || inTransaction(h)
	if position-b.indexedAt >= b.interval {
		b.entries = append(b.entries, indexEntry{uint32(h.BaseOffset - b.base), uint32(position), b.newest})
		b.indexedAt = position
	}
	if h.MaxTimestamp > b.newest {
		b.newest, b.newestOffset = h.MaxTimestamp, h.BaseOffset
	}
}

// indexFile is the verified index file of a sealed segment.
type indexFile struct {
	handle  *vfs.Handle
	entries int
}

// seek is like index.seek, but searches the file. Old segments therefore need no memory for their index.
func (f *indexFile) seek(early func(indexEntry) bool) (found indexEntry, err error) {
	file, err := f.handle.Acquire()
	if err != nil {
		return found, err
	}
	defer f.handle.Release()
	var b [indexEntryBytes]byte
	found = lastEntry(f.entries, func(i int) indexEntry {
		if e := readFull(file, b[:], disk.SealBytes+indexHeadBytes+int64(i)*indexEntryBytes); e != nil {
			err = e
		}
		return decodeIndexEntry(b[:])
	}, early)
	return found, err
}
