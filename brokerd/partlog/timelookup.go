package partlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// found is the result of a lookup by timestamp.
type found struct {
	offset, timestamp int64
	epoch             int32
	ok                bool
}

// nothingFound is the result if no record matches.
var nothingFound = found{offset: NoOffset, timestamp: noTimestamp, epoch: NoEpoch}

func (f found) result(err error) (int64, int64, int32, bool, error) {
	if err != nil {
		f = nothingFound
	}
	return f.offset, f.timestamp, f.epoch, f.ok, err
}

// OffsetForTimestamp finds the first record with a timestamp of ts or later, for ListOffsets (KIP-79). If
// Options.Timestamps is nil, it returns the first offset and the highest timestamp of the matching batch.
//
// "First" means the lowest offset and not the closest time. With timestamps 10, 50, 30 and 60, a search for 25 finds
// the record with 50. A consumer that starts there misses no record from time 25 on.
func (l *Log) OffsetForTimestamp(ts int64) (offset, timestamp int64, epoch int32, ok bool, err error) {
	hit := nothingFound
	err = l.readConsistent(func(v *view, end int64) (err error) {
		hit, err = l.firstAtOrAfter(v, end, ts)
		return err
	})
	return hit.result(err)
}

// MaxTimestampOffset finds the first record with the highest timestamp (KIP-734). It ignores records without a
// timestamp.
func (l *Log) MaxTimestampOffset() (offset, timestamp int64, epoch int32, ok bool, err error) {
	hit := nothingFound
	err = l.readConsistent(func(v *view, end int64) error {
		newest, err := l.newest(v, end)
		if err != nil || newest == noTimestamp {
			hit = nothingFound
			return err
		}
		hit, err = l.firstAtOrAfter(v, end, newest)
		return err
	})
	return hit.result(err)
}

// skippedBatchesMax bounds the batches that NextTimestamp skips.
const skippedBatchesMax = 1000

// NextTimestamp returns the timestamp of the first record between offset and upTo that is not a transaction marker. An
// offset below the start of the log counts as the start. It decodes no records, so inside a batch it returns the
// highest timestamp of that batch. After skippedBatchesMax markers, it returns the timestamp of the next one.
func (l *Log) NextTimestamp(offset, upTo int64) (timestamp int64, ok bool, err error) {
	err = l.readConsistent(func(v *view, end int64) (err error) {
		from, to, skipped := max(offset, v.start), min(upTo, end), 0
		ok = false
		if l.closed.Load() {
			return ErrClosed
		}
		for _, s := range v.from(from) {
			if ok || max(from, s.base) >= to {
				break
			}
			position, err := s.seekOffset(max(from, s.base))
			if err != nil {
				return err
			}
			var last recordbatch.Header
			err = s.visit(position, func(_ vfs.File, h recordbatch.Header, _ int64) (more bool, _ error) {
				if last = h; h.LastOffset() >= from && h.LastOffset() < to {
					timestamp, ok = timestampFrom(h, from), h.RecordCount > 0 && !h.IsControl() || skipped == skippedBatchesMax
					skipped++
				}
				return !ok && h.NextOffset() < to, nil
			})
			if err == nil {
				err = l.verifyOnce(v, max(from, s.base), to, last)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return timestamp, ok && err == nil, err
}

// verifyOnce verifies the batches from an offset up to the one with the header last, unless it has recently done that.
// A group that has stopped would otherwise cost a whole batch of each partition in every sample of its lag.
func (l *Log) verifyOnce(v *view, from, end int64, last recordbatch.Header) error {
	sum := crc32.Checksum(fmt.Append(nil, from, last), castagnoli)
	slot := &l.verified[sum%uint32(len(l.verified))]
	if slot.Load() == sum {
		return nil
	}
	err := v.visitVerified(from, end, func(_ vfs.File, h recordbatch.Header, _ int64) (bool, error) { return h != last, nil })
	if err == nil {
		slot.Store(sum)
	}
	return err
}

// timestampFrom estimates the timestamp of the first record of a batch that is at or after offset.
func timestampFrom(h recordbatch.Header, offset int64) int64 {
	if offset > h.BaseOffset || h.Attributes&(recordbatch.AttrLogAppendTime|recordbatch.AttrDeleteHorizon) != 0 {
		return h.MaxTimestamp // with these attributes, BaseTimestamp is not the time of a record
	}
	return h.BaseTimestamp
}

// firstAtOrAfter implements OffsetForTimestamp. Producers choose the timestamps, so segments are not sorted by time and
// a binary search could miss the first match. It checks the highest timestamp of each segment in order instead.
func (l *Log) firstAtOrAfter(v *view, end, ts int64) (found, error) {
	if l.closed.Load() {
		return nothingFound, ErrClosed
	}
	for _, s := range v.from(v.start) {
		newest, _, err := s.newestTimestamp()
		if err != nil {
			return nothingFound, err
		}
		if newest < ts {
			continue
		}
		from, err := s.seekTime(ts)
		if err != nil {
			return nothingFound, err
		}
		hit := nothingFound
		err = v.visitVerified(from, end, func(file vfs.File, h recordbatch.Header, position int64) (more bool, err error) {
			if h.MaxTimestamp < ts {
				return true, nil
			}
			hit, err = l.firstInBatch(file, h, position, max(v.start, h.BaseOffset), ts)
			return !hit.ok, err
		})
		if err != nil || hit.ok {
			return hit, err
		}
	}
	return nothingFound, nil
}

// newest returns the newest timestamp of a batch between start and end.
func (l *Log) newest(v *view, end int64) (int64, error) {
	if l.closed.Load() {
		return noTimestamp, ErrClosed
	}
	newest := noTimestamp
	for _, s := range v.from(v.start) {
		timestamp, offset, err := s.newestTimestamp()
		if err != nil {
			return noTimestamp, err
		}
		if timestamp <= newest {
			continue
		}
		if offset >= v.start && offset < end {
			newest = timestamp
			continue
		}
		// The segment's highest timestamp is outside the readable range, so scan the batches inside it.
		err = v.visitVerified(s.base, end, func(_ vfs.File, h recordbatch.Header, _ int64) (bool, error) {
			newest = max(newest, h.MaxTimestamp)
			return true, nil
		})
		if err != nil {
			return noTimestamp, err
		}
	}
	return newest, nil
}

// from returns the segment that contains offset and all later ones.
func (v *view) from(offset int64) []*segment { return v.segments[v.indexOf(offset):] }

// visit calls visitor for each batch header from position on, until visitor returns false.
func (s *segment) visit(position int64, visitor func(file vfs.File, h recordbatch.Header, position int64) (more bool, err error)) error {
	return s.withFile(func(file vfs.File) error {
		window := seekWindows.Get().(*[]byte)
		defer seekWindows.Put(window)
		w := s.walker(file, *window, position)
		for {
			h, err := w.header()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil && h.RecordCount == 0 { // retention deletes a segment without records
				err = w.checkCRC(h)
			}
			if err != nil {
				return err
			}
			if more, err := visitor(file, h, w.position); err != nil || !more {
				return err
			}
			w.skip(h)
		}
	})
}

// firstInBatch finds the first record in a batch with offset >= from and timestamp >= ts.
//
// If the records cannot be decoded, it returns the start of the batch, so a consumer that seeks there misses nothing.
// Any client can produce such a batch, and an error here would take the log directory offline.
func (l *Log) firstInBatch(file vfs.File, h recordbatch.Header, position, from, ts int64) (found, error) {
	start := found{offset: from, timestamp: h.MaxTimestamp, epoch: h.LeaderEpoch, ok: true}
	if l.opts.Timestamps == nil || h.Size() > math.MaxInt32 {
		return start, nil
	}
	batch := make([]byte, h.Size())
	if err := readFull(file, batch, position); err != nil {
		return nothingFound, err
	}
	hit := nothingFound
	err := l.opts.Timestamps(batch, func(offset, timestampMs int64) bool {
		if offset < from || timestampMs < ts {
			return true
		}
		hit = found{offset, timestampMs, h.LeaderEpoch, true}
		return false
	})
	if err != nil {
		hit = start
	}
	return hit, nil
}
