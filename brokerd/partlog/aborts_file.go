package partlog

import (
	"encoding/binary"
	"fmt"
	"sort"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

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
	if len(b) < abortedHeadBytes || (len(b)-abortedHeadBytes)%abortEntryBytes != 0 || int64At(b, 0) != base || int64At(b, 1) != logBytes || int64At(b, 2) < 0 {
		return nil, fmt.Errorf("%w: the aborted transactions do not belong to segment %d with %d bytes", disk.ErrDamaged, base, logBytes)
	}
	entries := make([]abortEntry, (len(b)-abortedHeadBytes)/abortEntryBytes)
	after := base - 1
	for i := range entries {
		e := decodeAbortEntry(b[abortedHeadBytes+i*abortEntryBytes:])
		if e.ProducerID < 0 || e.FirstOffset < 0 || e.markerOffset <= max(after, e.FirstOffset) || e.undecided < 0 || e.undecided-1 > e.markerOffset {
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
	return writeSmallFile(s.opts.FS, segmentFile(s.dir, s.base, abortedSuffix), abortedMagic, x.encode(s.base, size), false)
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
