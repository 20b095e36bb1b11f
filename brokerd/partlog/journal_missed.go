package partlog

import (
	"encoding/binary"
	"errors"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/disk"
)

// A replay drops the entries of a log whose directory is missing. Usually the replica was removed, and its journal mark
// with it. But an operator may have moved the log away, and bring it back later. It then lacks records, so the file
// missedName remembers the serial numbers of those entries.
const (
	missedName  = JournalName + ".missed"
	missedMagic = "SKJM"
	// missedBytesMax bounds the file to the latest 65,536 serial numbers.
	missedBytesMax = 512 << 10
)

// saveMissed durably adds r.missed to the file, and returns the names of all journal marks in it. A damaged file counts
// as empty. A full disk keeps the old file, because the start must go on to free space.
func (r *replay) saveMissed() (map[string]bool, error) {
	name := filepath.Join(r.opts.Dir, missedName)
	serials, err := readSmallFile(r.opts.FS, name, missedMagic)
	if err != nil && !isNotExist(err) && !errors.Is(err, disk.ErrDamaged) {
		return nil, err
	}
	serials = append(serials, r.missed...)
	serials = serials[max(0, len(serials)-missedBytesMax):]
	if len(r.missed) > 0 {
		if err := unlessNoSpace(writeSmallFile(r.opts.FS, name, missedMagic, serials, true)); err != nil {
			return nil, err
		}
	}
	marks := map[string]bool{}
	for ; len(serials) >= 8; serials = serials[8:] {
		marks[journalMarkName(r.file.id, binary.BigEndian.Uint64(serials))] = true
	}
	return marks, nil
}
