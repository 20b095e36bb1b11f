package partlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sort"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// epochEntry records the first offset of a leader epoch. The epoch ends where the next entry starts.
type epochEntry struct {
	epoch       int32
	startOffset int64
}

// EndOffsetForEpoch returns NoEpoch and NoOffset for an unknown epoch. They are Kafka's UNDEFINED_EPOCH and
// UNDEFINED_EPOCH_OFFSET.
const (
	NoEpoch  int32 = -1
	NoOffset int64 = -1
)

// epochHistory lists the leader epochs of a log, oldest first, like Kafka's LeaderEpochFileCache.
//
// Followers use it to find where their log diverges from a new leader's (KIP-101). Truncating to the high watermark
// would be simpler, but a follower learns the high watermark late and could drop committed records.
//
// Invariant: epoch and startOffset are both strictly increasing. A history is immutable, and methods return a new one.
type epochHistory []epochEntry

func (h epochHistory) latest() (epochEntry, bool) {
	if len(h) == 0 {
		return epochEntry{}, false
	}
	return h[len(h)-1], true
}

// assign adds an entry and removes existing entries that conflict with it. It reports whether the history changed.
//
// With entries written as epoch@startOffset:
//
//	[2@0 5@40] + 5@55 = [2@0 5@40]        another batch of the current epoch
//	[2@0 5@40] + 7@60 = [2@0 5@40 7@60]   a new leader
//	[2@0 5@40] + 7@40 = [2@0 7@40]        epoch 5 had no records
//	[2@0 5@40] + 2@40 = [2@0]             epoch 5 had no records, and the new leader has more of epoch 2
//
// The first case is the usual one, and it does not allocate.
func (h epochHistory) assign(entry epochEntry) (epochHistory, bool) {
	keep := len(h)
	// Drop higher epochs that start at or after the new entry. Their leaders were deposed before appending anything.
	for keep > 0 && h[keep-1].startOffset >= entry.startOffset && h[keep-1].epoch > entry.epoch {
		keep--
	}
	if last, ok := h[:keep].latest(); ok && last.epoch == entry.epoch && last.startOffset <= entry.startOffset {
		return h[:keep:keep], keep < len(h)
	}
	for keep > 0 && (h[keep-1].epoch >= entry.epoch || h[keep-1].startOffset >= entry.startOffset) {
		keep--
	}
	return append(slices.Clone(h[:keep]), entry), true
}

// truncateEnd drops the entries that begin at or above end.
func (h epochHistory) truncateEnd(end int64) epochHistory {
	keep := len(h)
	for keep > 0 && h[keep-1].startOffset >= end {
		keep--
	}
	return h[:keep:keep]
}

// truncateStart drops the epochs that end at or before start. The epoch that contains start then begins at start.
func (h epochHistory) truncateStart(start int64) epochHistory {
	first := sort.Search(len(h), func(i int) bool { return h[i].startOffset > start }) - 1
	if first < 0 || (first == 0 && h[0].startOffset == start) {
		return h
	}
	kept := slices.Clone(h[first:])
	kept[0].startOffset = start
	return kept
}

// endOffsetFor returns the highest epoch in the history that is at most the given one, and its end offset. It follows
// Kafka's LeaderEpochFileCache.endOffsetFor (KIP-279).
//
// For example, if epoch 2 starts at offset 0, epoch 5 starts at 40 and the log ends at 70:
//
//	epoch 2, 3 or 4  ->  (2, 40)
//	epoch 5          ->  (5, 70)
//	epoch 6          ->  (NoEpoch, NoOffset)
func (h epochHistory) endOffsetFor(epoch int32, logEnd int64) (int32, int64) {
	last, ok := h.latest()
	if epoch < 0 || !ok || epoch > last.epoch {
		return NoEpoch, NoOffset
	}
	if epoch == last.epoch {
		return epoch, logEnd
	}
	next := sort.Search(len(h), func(i int) bool { return h[i].epoch > epoch })
	if next == 0 {
		return epoch, h[0].startOffset
	}
	return h[next-1].epoch, h[next].startOffset
}

const (
	epochsName      = "leader-epochs"
	epochsMagic     = "SKLE"
	epochEntryBytes = 12
)

// unsyncedEpochs is Log.epochsSaved after a crash. It differs from every history, so the file is written again before
// partition.meta relies on it. The killed process may have overwritten it without a sync; see prepareDevice.
var unsyncedEpochs = epochHistory{{NoEpoch, NoOffset}}

func (h epochHistory) encode() []byte {
	out := make([]byte, 0, len(h)*epochEntryBytes)
	for _, entry := range h {
		out = binary.BigEndian.AppendUint32(out, uint32(entry.epoch))
		out = binary.BigEndian.AppendUint64(out, uint64(entry.startOffset))
	}
	return out
}

func decodeEpochs(b []byte) (epochHistory, error) {
	if len(b)%epochEntryBytes != 0 {
		return nil, fmt.Errorf("%w: size %d is not a multiple of the entry size", disk.ErrDamaged, len(b))
	}
	history := make(epochHistory, 0, len(b)/epochEntryBytes)
	for ; len(b) > 0; b = b[epochEntryBytes:] {
		entry := epochEntry{int32(binary.BigEndian.Uint32(b)), int64(binary.BigEndian.Uint64(b[4:]))}
		last, ok := history.latest()
		if entry.epoch < 0 || entry.startOffset < 0 ||
			ok && (entry.epoch <= last.epoch || entry.startOffset <= last.startOffset) {
			return nil, fmt.Errorf("%w: epoch %d at offset %d cannot follow epoch %d at offset %d", disk.ErrDamaged,
				entry.epoch, entry.startOffset, last.epoch, last.startOffset)
		}
		history = append(history, entry)
	}
	return history, nil
}

func readEpochs(fsys vfs.FS, dir string) (epochHistory, error) {
	body, err := readSmallFile(fsys, filepath.Join(dir, epochsName), epochsMagic)
	if err != nil {
		return nil, err
	}
	return decodeEpochs(body)
}

func writeEpochs(fsys vfs.FS, dir string, history epochHistory) error {
	return writeSmallFile(fsys, filepath.Join(dir, epochsName), epochsMagic, history.encode(), true)
}

// saveEpochs writes leader-epochs. If the disk is full, it durably removes the outdated file instead, so that recovery
// rebuilds the history from the batches. l.disk must be held.
func (l *Log) saveEpochs(epochs epochHistory) error {
	err := writeEpochs(l.opts.FS, l.dir, epochs)
	if err == nil {
		l.epochsSaved, l.epochsUnsaved = epochs, false
	}
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	l.epochsUnsaved = true
	if err := removeFile(l.opts.FS, filepath.Join(l.dir, epochsName)); err != nil {
		return err
	}
	return l.opts.FS.SyncDir(l.dir)
}
