package partlog

import (
	"encoding/binary"
	"fmt"
	"math"
	"path/filepath"
	"sort"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	indexMagic      = "SKOI"
	timeIndexMagic  = "SKTI"
	// timeIndexVersion is the current format of the time index.
	timeIndexVersion = 2
	// indexTxnVersion is the version of the offset index of a segment with transactional batches. It says that the
	// segment needs an index of aborted transactions. The payload is that of version 1, which other segments keep.
	indexTxnVersion = 2
	// indexHeadBytes is the encoded size of indexHead.
	indexHeadBytes      = 32
	indexEntryBytes     = 8
	timeIndexEntryBytes = 12
)

// indexSuffixes name the files that are derived from a segment, and are deleted with it.
var indexSuffixes = []string{indexSuffix, timeIndexSuffix, abortedSuffix}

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
	// transactional is true if the offset index has indexTxnVersion. It is set only to read and write the files.
	transactional bool
}

// noEntries is the index of every segment that is smaller than one interval.
var noEntries = &index{}

// floorOffset returns the last entry that is at or before the relative offset, and below the position limit, without its
// timestamp. It returns the start of the segment if no such entry exists.
func floorOffset(n int, at func(i int) (relative, position uint32), relative, limit int64) (e indexEntry) {
	above := sort.Search(n, func(i int) bool { r, position := at(i); return int64(r) > relative || int64(position) >= limit })
	if above > 0 {
		e.relative, e.position = at(above - 1)
	}
	return e
}

func (x *index) seekOffset(relative, limit int64) indexEntry {
	return floorOffset(len(x.entries), func(i int) (uint32, uint32) {
		return x.entries[i].relative, x.entries[i].position
	}, relative, limit)
}

// seekTime returns the last indexed position that has only timestamps below ts before it.
func (x *index) seekTime(ts int64) int64 {
	above := sort.Search(len(x.entries), func(i int) bool { return x.entries[i].newestBefore >= ts })
	if above == 0 {
		return 0
	}
	return int64(x.entries[above-1].position)
}

// indexHead is the header of both index files. Reads use an index only if base and logBytes match the segment.
//
// Close and checkpoints save the index of the active segment. Later appends leave those files alone, so their checksums
// are valid but their logBytes is too small. Only recovery uses them then (resume.go).
type indexHead struct {
	base, logBytes       int64
	newest, newestOffset int64
}

func (head indexHead) encode(capacity int) []byte {
	out := make([]byte, 0, indexHeadBytes+capacity)
	for _, v := range [...]int64{head.base, head.logBytes, head.newest, head.newestOffset} {
		out = binary.BigEndian.AppendUint64(out, uint64(v))
	}
	return out
}

func decodeIndexHead(b []byte) indexHead {
	be := binary.BigEndian
	return indexHead{int64(be.Uint64(b)), int64(be.Uint64(b[8:])), int64(be.Uint64(b[16:])), int64(be.Uint64(b[24:]))}
}

func (x *index) encodeOffsets(head indexHead) []byte {
	out := head.encode(len(x.entries) * indexEntryBytes)
	for _, e := range x.entries {
		out = binary.BigEndian.AppendUint32(out, e.relative)
		out = binary.BigEndian.AppendUint32(out, e.position)
	}
	return out
}

func (x *index) encodeTimes(head indexHead) []byte {
	out := head.encode(len(x.entries) * timeIndexEntryBytes)
	for _, e := range x.entries {
		out = binary.BigEndian.AppendUint64(out, uint64(e.newestBefore))
		out = binary.BigEndian.AppendUint32(out, e.relative)
	}
	return out
}

// decodeIndex decodes the bodies of the offset index and the time index, and checks that they match.
func decodeIndex(offsets, times []byte) (*index, indexHead, error) {
	if len(offsets) < indexHeadBytes || len(times) < indexHeadBytes || decodeIndexHead(offsets) != decodeIndexHead(times) {
		return nil, indexHead{}, fmt.Errorf("%w: offset index and time index do not match", disk.ErrDamaged)
	}
	head := decodeIndexHead(offsets)
	offsets, times = offsets[indexHeadBytes:], times[indexHeadBytes:]
	n := len(offsets) / indexEntryBytes
	if len(offsets) != n*indexEntryBytes || len(times) != n*timeIndexEntryBytes {
		return nil, indexHead{}, fmt.Errorf("%w: offset index (%d bytes) and time index (%d bytes) have different entry counts", disk.ErrDamaged, len(offsets), len(times))
	}
	entries := make([]indexEntry, n)
	be := binary.BigEndian
	for i := range entries {
		entries[i] = indexEntry{
			relative:     be.Uint32(offsets[i*indexEntryBytes:]),
			position:     be.Uint32(offsets[i*indexEntryBytes+4:]),
			newestBefore: int64(be.Uint64(times[i*timeIndexEntryBytes:])),
		}
		sorted := i == 0 || entries[i].relative > entries[i-1].relative && entries[i].position > entries[i-1].position &&
			entries[i].newestBefore >= entries[i-1].newestBefore
		if !sorted || int64(entries[i].position) >= head.logBytes || be.Uint32(times[i*timeIndexEntryBytes+8:]) != entries[i].relative {
			return nil, indexHead{}, fmt.Errorf("%w: entry %d is out of order", disk.ErrDamaged, i)
		}
	}
	return &index{entries: entries}, head, nil
}

func segmentFile(dir string, base int64, suffix string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", base, suffix))
}

func readIndexFiles(fsys vfs.FS, dir string, base int64) (*index, indexHead, error) {
	version, offsets, err := readVersioned(fsys, segmentFile(dir, base, indexSuffix), indexMagic)
	if err != nil {
		return nil, indexHead{}, err
	}
	_, times, err := readVersioned(fsys, segmentFile(dir, base, timeIndexSuffix), timeIndexMagic)
	if err != nil {
		return nil, indexHead{}, err
	}
	x, head, err := decodeIndex(offsets, times)
	if err == nil {
		x.transactional = version == indexTxnVersion
	}
	return x, head, err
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

// seekOffset is like index.seekOffset, but searches the file. Old segments therefore need no memory for their index.
func (f *indexFiles) seekOffset(relative int64) (at indexEntry, err error) {
	file, err := f.offsets.Acquire()
	if err != nil {
		return at, err
	}
	defer f.offsets.Release()
	var b [indexEntryBytes]byte
	at = floorOffset(f.entries, func(i int) (uint32, uint32) {
		if e := readFull(file, b[:], disk.SealBytes+indexHeadBytes+int64(i)*indexEntryBytes); e != nil {
			err = e
		}
		return binary.BigEndian.Uint32(b[:]), binary.BigEndian.Uint32(b[4:])
	}, relative, math.MaxInt64)
	return at, err
}

// seekTime is like index.seekTime, but searches the file and returns a relative offset.
func (f *indexFiles) seekTime(ts int64) (relative int64, err error) {
	file, err := f.times.Acquire()
	if err != nil {
		return 0, err
	}
	defer f.times.Release()
	var b [timeIndexEntryBytes]byte
	at := func(i int) (newestBefore, relative int64) {
		if e := readFull(file, b[:], disk.SealBytes+indexHeadBytes+int64(i)*timeIndexEntryBytes); e != nil {
			err = e
		}
		return int64(binary.BigEndian.Uint64(b[:])), int64(binary.BigEndian.Uint32(b[8:]))
	}
	above := sort.Search(f.entries, func(i int) bool { newest, _ := at(i); return newest >= ts })
	if above == 0 || err != nil {
		return 0, err
	}
	_, relative = at(above - 1)
	return relative, err
}
