package partlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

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
		if entry.epoch < 0 || entry.startOffset < 0 || ok && (entry.epoch <= last.epoch || entry.startOffset <= last.startOffset) {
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
