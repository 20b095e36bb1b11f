package partlog

import (
	"errors"
	"fmt"
	"io"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// recovery is the state of recovering a log that was not closed cleanly.
type recovery struct {
	log *Log
	contents
	// point is the offset from which checksums are verified.
	point int64
	// epochs and end describe the valid batches so far.
	epochs epochHistory
	end    int64
	// checked is the index of the first segment to scan.
	checked int
	// producers is the state at end. It is nil if the state at the beginning of the scan is unknown. finish then replays
	// from a snapshot, which reads some batches again.
	producers *producers
}

// recover verifies the log from its recovery point and truncates it at the first invalid batch, like Kafka's LogLoader.
// Valid batches after an invalid one are dropped too, because a log must not have gaps. The replica fetches them from
// its leader again.
//
// If the process crashes during recovery, the next Open repeats it.
//
// With the recovery point at 250 and an invalid batch at x, the scan looks like this:
//
//	segment 0   segment 100   segment 200                segment 300
//	[---------] [-----------] [----------250-----------] [------x      ]
//	 trusted     trusted       trusted    checksums ........... truncated
//
// One scan extends the index, the epoch history, the producers and the aborted transactions. It begins with their saved
// state (resume.go). Without that, it also reads the batches from 200 on. The scan cannot be limited to the last
// segment, because roll does not sync.
// After a power cut, segment 300 can be intact while the end of segment 200 is missing.
func (l *Log) recover(c contents) error {
	l.recovered.Unclean = len(c.segments) > 0 || c.known
	r := &recovery{log: l, contents: c, point: c.meta.recoveryPoint}
	if err := r.begin(); err != nil {
		return err
	}
	bad, position, reason, err := r.walk()
	if err != nil {
		return err
	}
	l.recovered.CheckedFrom = min(r.point, r.end)
	if err := r.dropSnapshots(); err != nil {
		return err
	}
	if reason != nil {
		err = r.cut(bad, position, reason)
	} else if r.meta.activeSize == cutPending || !r.known {
		err = r.shorten()
	}
	if err != nil {
		return err
	}
	return r.finish()
}

// begin chooses the first segment to scan. This is normally the one with the recovery point, or an earlier one that is
// unexpectedly empty. If partition.meta or leader-epochs is unusable, the scan begins at the log start offset. Segments
// below the start are never scanned, because they may be partly deleted.
func (r *recovery) begin() error {
	l := r.log
	epochs, err := readEpochs(l.opts.FS, l.dir)
	if err != nil && !errors.Is(err, disk.ErrDamaged) && !isNotExist(err) {
		return err
	}
	if err == nil {
		l.epochsSaved = unsyncedEpochs
	}
	if l.epochsUnsaved = errors.Is(err, disk.ErrDamaged); l.epochsUnsaved {
		l.recovered.repaired(epochsName)
	}
	if len(r.segments) == 0 {
		r.end = r.meta.start
		return nil
	}
	trusted := r.meta.recoveryPoint
	if err != nil || !r.known {
		trusted = r.meta.start
	}
	for i := range r.segments[1:] {
		next := r.segments[i+1].base
		if next <= r.meta.start || next <= trusted && r.segments[i].size.Load() > 0 && r.checked == i {
			r.checked = i + 1
		}
	}
	r.end = r.segments[r.checked].base
	if r.point = trusted; trusted < r.end || trusted != r.meta.recoveryPoint {
		r.point = r.end
	}
	if r.point == r.end || !r.resume(r.segments[r.checked], epochs) {
		r.epochs, r.producers = epochs.truncateEnd(r.end), r.producersAtBase()
	}
	return nil
}

// walk scans the segments. If it finds invalid data, it returns the segment's index, the position and the reason. err
// is an I/O error, which must not cause a truncation because the data may be intact.
func (r *recovery) walk() (bad int, position int64, reason, err error) {
	for i := r.checked; i < len(r.segments); i++ {
		s := r.segments[i]
		if i > r.checked && s.base != r.end {
			return i, 0, fmt.Errorf("%w: segment starts at offset %d, expected %d", ErrCorruptBatch, s.base, r.end), nil
		}
		if i > r.checked && r.producers != nil {
			r.log.snapshot = r.producers.encode(s.base) // the crash may have lost the one that roll took
		}
		position, err := r.walkSegment(s)
		switch {
		case errors.Is(err, ErrCorruptBatch):
			return i, position, err, nil
		case err != nil:
			return 0, 0, nil, err
		}
		r.log.recovered.CheckedBytes += position - s.savedBytes
	}
	return 0, 0, nil, nil
}

// walkSegment verifies a segment after its saved prefix, and builds its indexes. It returns the position after the last
// valid batch, and ErrCorruptBatch if that is not the end of the file.
func (r *recovery) walkSegment(s *segment) (position int64, err error) {
	b, nowMs := newIndexBuilder(s.base, s.opts.IndexIntervalBytes), s.opts.Now().UnixMilli()
	var aborted []abortEntry
	if position = s.savedBytes; position > 0 {
		b, aborted = s.builder, s.aborts.Swap(nil).entries
	}
	err = s.scan(position, func(w *walker) error {
		for ; ; position = w.position {
			h, err := w.header()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil {
				err = r.check(w, h)
			}
			if err == nil {
				aborted, err = r.replay(w, h, aborted, nowMs)
			}
			if err != nil {
				return err
			}
			b.add(h, w.position)
			w.skip(h)
			r.end = h.NextOffset()
			r.epochs, _ = r.epochs.assign(epochEntry{h.LeaderEpoch, h.BaseOffset})
		}
	})
	s.setIndex(b)
	if !b.transactional {
		s.aborts.Store(noTransactions)
	} else if r.producers != nil {
		s.aborts.Store(newAbortIndex(aborted, r.producers.txns.oldestOpen()))
	}
	return position, err
}

// replay applies the next batch to the producers. It returns aborted, with one more entry if the batch aborts a
// transaction.
func (r *recovery) replay(w *walker, h recordbatch.Header, aborted []abortEntry, nowMs int64) ([]abortEntry, error) {
	if r.producers == nil {
		return nil, nil
	}
	marker, err := w.marker(h)
	if errors.Is(err, ErrCorruptBatch) {
		// check has accepted the batch, so it is no reason to truncate. Log.replay decides whether the log can be opened.
		r.producers = nil
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if r.producers.update(h, nowMs); inTransaction(h) {
		if entry, ok := r.producers.updateTransaction(h, marker, nowMs); ok {
			aborted = append(aborted, entry)
		}
	}
	return aborted, nil
}

// check verifies the next batch. The checksum does not cover the base offset and the leader epoch, so it compares those
// with the previous batch.
func (r *recovery) check(w *walker, h recordbatch.Header) error {
	last, ok := r.epochs.latest()
	switch {
	case h.BaseOffset != r.end:
		return fmt.Errorf("%w: batch at offset %d, expected %d", ErrCorruptBatch, h.BaseOffset, r.end)
	case h.LeaderEpoch < 0 || ok && h.LeaderEpoch < last.epoch:
		return fmt.Errorf("%w: batch at offset %d has invalid leader epoch %d (previous epoch %d)",
			ErrCorruptBatch, h.BaseOffset, h.LeaderEpoch, last.epoch)
	case h.LeaderEpoch > last.epoch:
		if err := r.checkNewEpoch(w, h, last.epoch); err != nil {
			return err
		}
	}
	switch {
	case h.NextOffset() <= r.point && mayBeMarker(h):
		return nil // replay verifies it
	case h.NextOffset() <= r.point:
		return r.log.opts.checkInScan(w, h)
	case h.IsMarker() && h.Size() <= seekWindowBytes:
		_, err := w.marker(h) // unlike checkCRC, it leaves the whole batch in the window for replay
		return err
	}
	return w.checkCRC(h)
}

// cut truncates segment number bad at position and deletes all later segments.
func (r *recovery) cut(bad int, position int64, reason error) error {
	report := &r.log.recovered
	s := r.segments[bad]
	lostTo, err := r.lostTo(bad, position)
	if err != nil {
		return err
	}
	report.CutAt, report.Reason, report.LostTo = r.end, reason.Error(), lostTo
	if err := errors.Join(r.log.removeCompleteMarkAfterLoss(), r.log.SetCut(true)); err != nil {
		return err
	}
	if m := r.meta; r.known && report.LostTo != NoOffset { // intact batches must not return
		m.clean, m.activeSize = false, cutPending
		if err := writeMeta(r.log.opts.FS, r.log.dir, m, true); err != nil {
			return err
		}
	}
	report.CutBytes = s.size.Load() - position
	gone := r.segments[bad+1:]
	if s.base != r.end && position == 0 {
		// There is a gap or an overlap before this segment, so delete it completely.
		report.CutBytes, gone = 0, r.segments[bad:]
	} else {
		s.size.Store(position)
	}
	for _, s := range gone {
		report.CutBytes += s.size.Load()
	}
	report.CutSegments = len(gone)
	r.segments = r.segments[:len(r.segments)-len(gone)]
	for i := len(gone) - 1; i >= 0; i-- {
		if err := gone[i].remove(); err != nil {
			return err
		}
	}
	return r.shorten()
}

// dropSnapshots durably deletes producer snapshots beyond the end of the log. Otherwise they would look valid once the
// log has grown past them with different batches. They can exist without a truncation, if a power cut lost whole
// batches.
func (r *recovery) dropSnapshots() error {
	l := r.log
	if offsets := offsetsOf(r.names, snapshotSuffix); len(offsets) == 0 || offsets[len(offsets)-1] <= r.end {
		return nil
	}
	if err := l.removeSnapshots(func(offset int64) bool { return offset > r.end }); err != nil {
		return err
	}
	return l.opts.FS.SyncDir(l.dir)
}

// shorten makes the truncation durable. It syncs the deletions first, so that a crash cannot leave a gap.
func (r *recovery) shorten() error {
	l := r.log
	if err := l.opts.FS.SyncDir(l.dir); err != nil {
		return err
	}
	if len(r.segments) == 0 {
		return nil
	}
	if err := r.unshare(); err != nil {
		return err
	}
	last := r.segments[len(r.segments)-1]
	return last.withFile(func(file vfs.File) error {
		return errors.Join(file.Truncate(last.size.Load()), file.Sync())
	})
}

// finish opens the log with the valid segments.
//
// The flushed offset goes back to the recovery point, although later batches have passed their checksums. After a
// process crash, the scan may have read them from the page cache. They count as durable only after the next fsync.
func (r *recovery) finish() error {
	l := r.log
	start := r.meta.start
	if !r.known && len(r.segments) > 0 {
		start = r.segments[0].base
	}
	if len(r.segments) > 0 && start < r.segments[0].base {
		l.recovered.lostHead(start, r.segments[0].base)
		start = r.segments[0].base
	}
	l.recovered.lostTail(max(r.end, start), r.meta.recoveryPoint)
	if err := l.removeCompleteMarkAfterLoss(); err != nil {
		return err
	}
	if len(r.segments) == 0 || r.end < start {
		return r.finishEmpty(start)
	}
	l.savedPoint = min(r.meta.recoveryPoint, r.end)
	if !r.known {
		l.savedPoint = 0
	}
	v := &view{segments: r.segments, start: start, epochs: r.epochs.truncateStart(start)}
	if err := r.finishActive(v); err != nil {
		return err
	}
	l.install(v, r.end)
	l.flushed.Store(l.savedPoint)
	for i, s := range r.segments[:len(r.segments)-1] {
		if r.segments[i+1].base <= l.savedPoint {
			s.synced = s.size.Load()
		}
	}
	return r.updateMeta()
}

// finishActive prepares the last segment and the producers for appends.
func (r *recovery) finishActive(v *view) error {
	l, active := r.log, v.active()
	if active.savedBytes == 0 {
		// The files may describe bytes that the segment has lost, and would look valid once it has grown again.
		if err := active.dropIndexFiles(); err != nil {
			return err
		}
	}
	if r.producers != nil {
		r.producers.expire(l.opts.Now(), l.opts.ProducerExpiration)
		l.producers = r.producers
		l.publishUndecided()
		return nil
	}
	if err := l.loadProducers(v, r.end); err != nil {
		return err
	}
	l.snapshotProducers(r.end)
	return nil
}

// finishEmpty opens an empty log, because no valid batch is left.
func (r *recovery) finishEmpty(start int64) error {
	l := r.log
	for i := len(r.segments) - 1; i >= 0; i-- {
		if err := r.segments[i].remove(); err != nil {
			return err
		}
	}
	if err := l.removeSnapshots(func(int64) bool { return true }); err != nil {
		return err
	}
	empty := newSegment(l, start, true)
	if err := unlessNoSpace(empty.create()); err != nil {
		return err
	}
	l.producers, l.snapshot, r.producers = newProducers(l.opts.MaxProducers), nil, nil
	l.publishUndecided()
	l.install(&view{segments: []*segment{empty}, start: start}, start)
	l.flushed.Store(start)
	return r.updateMeta()
}

// updateMeta rewrites partition.meta if recovery has made it outdated.
//
// For example, the recovery point is 500 and damage has cut the log to 400. If the file kept 500, the next recovery
// would trust new batches from 400 to 499 that were never flushed.
//
// A clean mark may stay if the log has only grown since, as it does while a log is open. That saves two fsyncs. But a
// power cut can make the mark valid again, so it must not stay beside a snapshot of records that are not flushed.
func (r *recovery) updateMeta() error {
	l := r.log
	if err := l.SetCut(l.Cut() || l.recovered.CutAt != NoOffset); err != nil { // the new file hides a loss
		return err
	}
	if d := l.recovered.Damage; d != nil {
		if err := unlessNoSpace(d.Save(l.opts.FS, l.dir)); err != nil {
			return err
		}
	}
	v := l.view.Load()
	markHarmless := !r.meta.clean || l.next > r.meta.end && r.producers != nil
	if r.known && markHarmless && r.meta.recoveryPoint <= l.next && r.meta.start == v.start {
		return nil
	}
	return l.writeMeta(l.currentMeta(false), v.epochs)
}

// lostTail reports a loss if the log ends before its recovery point. Those records were flushed, so a crash does not
// explain why they are missing.
func (r *Recovered) lostTail(end, recoveryPoint int64) {
	if end >= recoveryPoint {
		return
	}
	if r.CutAt == NoOffset {
		r.CutAt, r.Reason = end, fmt.Sprintf("flushed records up to offset %d are missing", recoveryPoint)
	}
	r.LostTo = max(r.LostTo, recoveryPoint-1)
}

// lostHead reports that the segments between the log start offset and first are missing.
func (r *Recovered) lostHead(start, first int64) {
	r.Reason = fmt.Sprintf("the first segment begins at offset %d, but the log start offset is %d", first, start)
	r.CutAt, r.LostTo, r.Damage = start, first-1, &Damage{first, errors.New(r.Reason)}
}
