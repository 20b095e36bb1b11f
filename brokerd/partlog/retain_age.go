package partlog

import (
	"errors"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// futureMax is how far ahead a timestamp may be before it is reported to RetentionPolicy.Blocked.
const futureMax = 24 * time.Hour

// lastRecord returns the timestamp that determines a segment's age. This is normally the highest record timestamp. If
// the records have none, it is the file's modification time, as in Kafka's LogSegment.largestTimestamp. vacant is
// true if the segment has no records.
func (s *segment) lastRecord() (ms int64, vacant bool, err error) {
	newest, _, err := s.newestTimestamp()
	if err != nil {
		return 0, false, err
	}
	if newest >= 0 {
		return newest, false, nil
	}
	if vacant, err = s.hasNoRecords(); err != nil || vacant {
		return 0, vacant, err
	}
	written, err := s.modTime()
	return written.UnixMilli(), false, err
}

// modTime returns when the segment was last written.
func (s *segment) modTime() (written time.Time, err error) {
	err = s.withFile(func(file vfs.File) (err error) {
		written, err = file.ModTime()
		return err
	})
	return written, err
}

// hasNoRecords reports whether compaction has removed all records of the segment. A corrupt batch counts as a record.
func (s *segment) hasNoRecords() (bool, error) {
	vacant := true
	err := s.visit(0, func(_ vfs.File, h recordbatch.Header, _ int64) (more bool, err error) {
		vacant = h.RecordCount == 0
		return vacant, nil
	})
	if errors.Is(err, ErrCorruptBatch) {
		return false, nil
	}
	return vacant, err
}
