package partlog

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// segmentAbortsMax is the number of aborted transactions at which a segment is sealed. It keeps the index of the active
// segment at about 2 MiB. Without it, tiny transactions could make that index a fifth of the segment's size.
const segmentAbortsMax = 1 << 16

// AbortedTxn is an element of a fetch response's list of aborted transactions. The client skips the producer's batches
// from FirstOffset up to its next abort marker.
type AbortedTxn struct{ ProducerID, FirstOffset int64 }

// abortEntry describes an abort marker that ended a transaction.
type abortEntry struct {
	AbortedTxn
	markerOffset int64
	// undecided is the lowest offset that a transaction with a later marker can have.
	undecided int64
}

// abortIndex lists the aborted transactions whose markers are in one segment, like Kafka's TransactionIndex. It is
// immutable once published, and may share its array with a longer one.
type abortIndex struct {
	// entries is sorted by marker offset. For a sealed segment they move to file, so that memory does not grow with the
	// retained data.
	entries []abortEntry
	file    *vfs.Handle
	count   int
	// oldestOpen is the first offset of the oldest transaction that is open at the end of the segment, or noneOpen.
	// Compaction can leave it too low, which only makes a search longer.
	oldestOpen int64
}

// noTransactions is the index of every segment without transactional batches. Such a segment has no file for it, and
// says nothing about the transactions that are open around it.
var noTransactions = &abortIndex{oldestOpen: NoOffset}

func newAbortIndex(entries []abortEntry, oldestOpen int64) *abortIndex {
	return &abortIndex{entries: entries, count: len(entries), oldestOpen: oldestOpen}
}

// scan calls visit for the entries with a marker at or after offset, until visit returns false.
func (x *abortIndex) scan(offset int64, visit func(abortEntry) bool) error {
	if x.file != nil {
		return x.scanFile(offset, visit)
	}
	i, _ := slices.BinarySearchFunc(x.entries, offset, func(e abortEntry, offset int64) int { return cmp.Compare(e.markerOffset, offset) })
	for ; i < len(x.entries) && visit(x.entries[i]); i++ {
	}
	return nil
}

// abortedBetween returns the aborted transactions that overlap the offsets from from to to, which are in one segment.
// They are sorted by marker offset.
//
// A marker can be in any later segment. The search ends at the first place where no transaction that began before to
// is still open.
func (l *Log) abortedBetween(v *view, from, to int64) ([]abortEntry, error) {
	var found []abortEntry
	for i := v.indexOf(from); i < len(v.segments); i++ {
		x, err := l.abortsOf(v, i)
		if err != nil {
			return nil, err
		}
		complete := false
		err = x.scan(from, func(e abortEntry) bool {
			if e.FirstOffset < to {
				found = append(found, e)
			}
			complete = e.undecided >= to
			return !complete
		})
		if err != nil || complete || x.oldestOpen >= to {
			return found, err
		}
	}
	return found, nil
}

// listAborted returns the list for a read_committed reader of the given batches, sorted by first offset. The list is
// empty if no batch is transactional, so a log without transactions never searches. The batches of a region are not
// read, so there it depends on the whole segment.
func (l *Log) listAborted(v *view, info ReadInfo, region span) ([]AbortedTxn, error) {
	transactional := region.segment != nil && region.segment.transactional.Load()
	for rest := info.Records; len(rest) > 0 && !transactional; {
		h, err := parseHeader(rest)
		if err != nil {
			return nil, err
		}
		transactional, rest = inTransaction(h), rest[h.Size():]
	}
	if !transactional {
		return nil, nil
	}
	entries, err := l.abortedBetween(v, info.FirstOffset, info.NextOffset)
	if err != nil {
		return nil, err
	}
	list := make([]AbortedTxn, len(entries))
	for i, e := range entries {
		list[i] = e.AbortedTxn
	}
	slices.SortFunc(list, func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return list, nil
}

// abortsOf returns the index of segment number i. On first use it verifies the file, and rebuilds the index if the file
// is missing, stale or damaged. The segment's index says whether the segment needs the file, so a lost one is never
// taken for "no aborts".
func (l *Log) abortsOf(v *view, i int) (*abortIndex, error) {
	s := v.segments[i]
	if x := s.aborts.Load(); x != nil {
		return x, nil
	}
	generation := l.generation.Load()
	if _, _, err := s.indexes(); err != nil {
		return nil, err
	}
	s.loading.lock()
	defer s.loading.unlock()
	if x := s.aborts.Load(); x != nil {
		return x, nil
	}
	x := noTransactions
	if s.transactional.Load() {
		var err error
		if x, err = s.readAborts(s.size.Load()); err == nil && s != v.active() {
			x = s.onAbortsFile(x)
		}
		if err != nil {
			if x, err = l.rebuildAborts(v, i); err != nil {
				return nil, fmt.Errorf("rebuild the aborted transactions of segment %d: %w", s.base, err)
			}
		}
	}
	if l.generation.Load() != generation {
		return nil, errLogChanged // the replay may have read a replaced segment
	}
	s.aborts.Store(x)
	return x, nil
}

// rebuildAborts replays segment number i, and as much of the earlier ones as it needs. It fails at a corrupt batch,
// because a guess could show aborted records.
//
// The replay needs no producer snapshot. It starts at the oldest transaction that was open before the segment, and so
// sees the first batch of every transaction that the segment ends.
func (l *Log) rebuildAborts(v *view, i int) (*abortIndex, error) {
	target := v.segments[i]
	from, first := target.base, min(v.indexOf(v.start), i)
	for k := i - 1; k >= first; k-- {
		before, err := l.abortsOf(v, k)
		if err != nil {
			return nil, err
		}
		if before != noTransactions {
			from = min(from, before.oldestOpen)
			break
		}
	}
	var txns transactions
	var entries []abortEntry
	for k := max(first, v.indexOf(from)); k <= i; k++ {
		s := v.segments[k]
		if s.aborts.Load() == noTransactions {
			continue
		}
		reached, err := s.replay(from, math.MaxInt64, func(h recordbatch.Header, marker *recordbatch.Marker) {
			if !inTransaction(h) {
				return
			}
			if entry, aborted := txns.apply(h, marker, 0); aborted && s == target {
				entries = append(entries, entry)
			}
		})
		if err == nil && s != v.active() && reached != v.segments[k+1].base {
			err = fmt.Errorf("%w: segment %d ends at offset %d, expected %d",
				ErrCorruptBatch, s.base, reached, v.segments[k+1].base)
		}
		if err != nil {
			return nil, err
		}
	}
	return newAbortIndex(entries, txns.oldestOpen()), nil
}

// closeAborts closes the file of the index, if it is open.
func (s *segment) closeAborts() error {
	if x := s.aborts.Load(); x != nil && x.file != nil {
		return x.file.Drop()
	}
	return nil
}

const (
	abortedSuffix    = ".aborted"
	abortedMagic     = "SKAT"
	abortedHeadBytes = 24
	abortEntryBytes  = 32
	// abortScanEntries is the number of entries that a search reads at once.
	abortScanEntries = 128
)

// encode returns the body of the file for a segment with the given base offset and size. All fields have 8 bytes.
//
//	head         base offset | segment size | oldest open transaction
//	each entry   producer id | first offset | marker offset | lowest undecided offset
func (x *abortIndex) encode(base, logBytes int64) []byte {
	out := appendInt64s(make([]byte, 0, abortedHeadBytes+len(x.entries)*abortEntryBytes), base, logBytes, x.oldestOpen)
	for _, e := range x.entries {
		out = appendInt64s(out, e.ProducerID, e.FirstOffset, e.markerOffset, e.undecided)
	}
	return out
}

func appendInt64s(out []byte, values ...int64) []byte {
	for _, v := range values {
		out = binary.BigEndian.AppendUint64(out, uint64(v))
	}
	return out
}

// int64At returns field number i of a sequence of 8-byte fields.
func int64At(b []byte, i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }

func decodeAbortEntry(b []byte) abortEntry {
	return abortEntry{AbortedTxn{int64At(b, 0), int64At(b, 1)}, int64At(b, 2), int64At(b, 3)}
}

// decodeAborts decodes the body of the file, and checks that it belongs to a segment with this base offset and size.
func decodeAborts(b []byte, base, logBytes int64) (*abortIndex, error) {
	if len(b) < abortedHeadBytes || (len(b)-abortedHeadBytes)%abortEntryBytes != 0 ||
		int64At(b, 0) != base || int64At(b, 1) != logBytes || int64At(b, 2) < 0 {
		return nil, fmt.Errorf("%w: the aborted transactions do not belong to segment %d with %d bytes",
			disk.ErrDamaged, base, logBytes)
	}
	entries := make([]abortEntry, (len(b)-abortedHeadBytes)/abortEntryBytes)
	after := base - 1
	for i := range entries {
		e := decodeAbortEntry(b[abortedHeadBytes+i*abortEntryBytes:])
		if e.ProducerID < 0 || e.FirstOffset < 0 || e.markerOffset <= max(after, e.FirstOffset) ||
			e.undecided < 0 || e.undecided-1 > e.markerOffset {
			return nil, fmt.Errorf("%w: aborted transaction %d has invalid offsets", disk.ErrDamaged, i)
		}
		entries[i], after = e, e.markerOffset
	}
	return newAbortIndex(entries, int64At(b, 2)), nil
}

// readAborts reads the index of the segment's first size bytes into memory.
func (s *segment) readAborts(size int64) (*abortIndex, error) {
	body, err := readSmallFile(s.opts.FS, segmentFile(s.dir, s.base, abortedSuffix), abortedMagic)
	if err != nil {
		return nil, err
	}
	return decodeAborts(body, s.base, size)
}

// writeAborts writes the index of the segment's first size bytes, without an fsync.
func (s *segment) writeAborts(x *abortIndex, size int64) error {
	return writeSmallFile(s.opts.FS, segmentFile(s.dir, s.base, abortedSuffix),
		abortedMagic, x.encode(s.base, size), false)
}

// onAbortsFile returns an index like x that reads its entries from the segment's verified file.
func (s *segment) onAbortsFile(x *abortIndex) *abortIndex {
	file := vfs.NewHandle(s.opts.FS, s.opts.Files, segmentFile(s.dir, s.base, abortedSuffix), false)
	return &abortIndex{file: file, count: x.count, oldestOpen: x.oldestOpen}
}

// unsavedAborts returns the index if the segment needs a file for it and it is in memory, or else nil.
func (s *segment) unsavedAborts() *abortIndex {
	if x := s.aborts.Load(); x != nil && x != noTransactions && x.file == nil {
		return x
	}
	return nil
}

// saveAborts writes the file without an fsync, like the other indexes. It frees the entries unless keep is true.
// Log.disk must be held.
func (s *segment) saveAborts(keep bool) error {
	x := s.unsavedAborts()
	if x == nil {
		return nil
	}
	if err := s.writeAborts(x, s.size.Load()); err != nil {
		return err
	}
	if !keep {
		s.aborts.Store(s.onAbortsFile(x))
	}
	return nil
}

// scanFile implements scan for an index on file.
func (x *abortIndex) scanFile(offset int64, visit func(abortEntry) bool) (err error) {
	if x.count == 0 {
		return nil
	}
	file, err := x.file.Acquire()
	if err != nil {
		return err
	}
	defer x.file.Release()
	buf := make([]byte, min(x.count, abortScanEntries)*abortEntryBytes)
	read := func(i, n int) []byte {
		b := buf[:n*abortEntryBytes]
		if err == nil {
			err = readFull(file, b, disk.SealBytes+abortedHeadBytes+int64(i)*abortEntryBytes)
		}
		return b
	}
	i := sort.Search(x.count, func(i int) bool { return decodeAbortEntry(read(i, 1)).markerOffset >= offset })
	for ; i < x.count && err == nil; i += abortScanEntries {
		for b := read(i, min(x.count-i, abortScanEntries)); len(b) > 0 && err == nil; b = b[abortEntryBytes:] {
			if !visit(decodeAbortEntry(b)) {
				return nil
			}
		}
	}
	return err
}
