package partlog

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// Scanned is a record batch that Scan has read. If Err is set, the data is invalid and the rest of the segment is
// skipped.
type Scanned struct {
	// Segment is the file name, and Position is the byte position in that file.
	Segment  string
	Position int64
	// Batch is valid only during the call of visit.
	Batch []byte
	Err   error
}

// Scan calls visit for each batch of the log in dir until visit returns false. It is read-only and meant for tools. If
// a broker has the log open, the last batch may be incomplete.
func Scan(fsys vfs.FS, dir string, visit func(Scanned) bool) error {
	if fsys == nil {
		fsys = vfs.OSFS{}
	}
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("scan %s: %w", dir, err)
	}
	for _, base := range offsetsOf(names, logSuffix) {
		more, err := scanSegment(fsys, segmentFile(dir, base, logSuffix), visit)
		if err != nil {
			return fmt.Errorf("scan %s: %w", dir, err)
		}
		if !more {
			return nil
		}
	}
	return nil
}

func scanSegment(fsys vfs.FS, name string, visit func(Scanned) bool) (more bool, err error) {
	file, err := fsys.Open(name, false)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	size, err := file.Size()
	if err != nil {
		return false, err
	}
	w := walker{file: file, limit: size, window: make([]byte, scanWindowBytes)}
	for {
		found := Scanned{Segment: filepath.Base(name), Position: w.position}
		h, err := w.header()
		if errors.Is(err, io.EOF) {
			return true, nil
		}
		if err == nil && h.Size() > defaultMaxBatchBytes {
			err = fmt.Errorf("%w: %d bytes, the limit is %d", ErrBatchTooLarge, h.Size(), defaultMaxBatchBytes)
		}
		if err == nil {
			found.Batch = make([]byte, h.Size())
			if err = readFull(file, found.Batch, w.position); err == nil {
				err = checkCRC(h, found.Batch)
			}
		}
		if err != nil {
			found.Batch, found.Err = nil, err
			return visit(found), nil
		}
		if !visit(found) {
			return false, nil
		}
		w.skip(h)
	}
}
