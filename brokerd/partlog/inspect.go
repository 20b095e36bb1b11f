package partlog

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// Summary describes a log that is not open.
type Summary struct {
	// TopicID and Partition identify the partition.
	TopicID   [16]byte
	Partition int32
	// StartOffset and EndOffset are the log's offset range. If Clean is false, EndOffset is only a lower bound.
	StartOffset, EndOffset int64
	// LastEpoch is the leader epoch of the last record, or NoEpoch.
	LastEpoch int32
	// GreatestEpoch is the highest epoch in the history, even if it has no records, or NoEpoch.
	GreatestEpoch int32
	// Clean is true if the log was closed cleanly.
	Clean bool
	// SizeBytes is the size of all segments.
	SizeBytes int64
}

// Inspect summarizes the log in dir without reading its records or changing any file. The log must not be open. If
// partition.meta is missing or damaged, only SizeBytes is set. The error for a missing directory is fs.ErrNotExist.
func Inspect(fsys vfs.FS, dir string) (Summary, error) {
	if fsys == nil {
		fsys = vfs.OSFS{}
	}
	s, err := inspect(fsys, dir)
	if err != nil {
		return Summary{}, fmt.Errorf("inspect %s: %w", dir, err)
	}
	return s, nil
}

func inspect(fsys vfs.FS, dir string) (Summary, error) {
	s := Summary{LastEpoch: NoEpoch, GreatestEpoch: NoEpoch}
	active, activeSize := NoOffset, int64(0)
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return s, err
	}
	bases := offsetsOf(names, logSuffix)
	for _, base := range bases {
		if activeSize, err = fileSize(fsys, segmentFile(dir, base, logSuffix)); err != nil {
			return s, err
		}
		active = base
		s.SizeBytes += activeSize
	}
	m, err := readMeta(fsys, dir)
	if isNotExist(err) || errors.Is(err, disk.ErrDamaged) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	epochs, err := readEpochs(fsys, dir)
	if err != nil && !isNotExist(err) && !errors.Is(err, disk.ErrDamaged) {
		return s, err
	}
	s.TopicID, s.Partition, s.StartOffset, s.EndOffset = m.topicID, m.partition, m.start, max(m.recoveryPoint, m.start)
	if s.Clean = m.clean && m.activeBase == active && m.activeSize == activeSize; s.Clean {
		s.EndOffset = m.end
	}
	s.LastEpoch = epochs.lastRecord(s.StartOffset, s.EndOffset)
	if latest, ok := epochs.latest(); ok {
		s.GreatestEpoch = latest.epoch
	}
	return s, nil
}

func fileSize(fsys vfs.FS, name string) (int64, error) {
	f, err := fsys.Open(name, false)
	if err != nil {
		return 0, err
	}
	size, err := f.Size()
	return size, errors.Join(err, f.Close())
}

// LastRecordEpoch returns the leader epoch of the last record, or NoEpoch if the log never had one. If retention has
// deleted all records, it returns the highest epoch in the history.
func (l *Log) LastRecordEpoch() int32 {
	v := l.view.Load()
	return v.epochs.lastRecord(v.start, l.end.Load())
}

// lastRecord implements LastRecordEpoch. It skips an epoch that starts at end, because that epoch has no records.
//
// For example, a replica becomes leader of epoch 7 at offset 100 and appends nothing. Its last record is from epoch
// 4. An election that compares logs must see 4. Otherwise this log would win against one with 120 records of epoch
// 4.
func (h epochHistory) lastRecord(start, end int64) int32 {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].startOffset < end || start == end && end > 0 {
			return h[i].epoch
		}
	}
	return NoEpoch
}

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
