package partlog

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/invariants"
)

// Append appends one record batch on the leader. It writes the base offset, the leader epoch and optionally the append
// time into batch.
//
// If the batch is a retry by an idempotent producer, Append writes nothing. It returns the original offsets and sets
// Duplicate.
//
// The errors are ErrCorruptBatch, ErrBatchTooLarge, ErrOutOfOrderSequence, ErrInvalidProducerEpoch, ErrUnverified,
// ErrStaleVerification, ErrInvalidTxnState, ErrTooManyTransactions, ErrLeaderEpoch, ErrNoSpace, ErrClosed and
// ErrStorage, or the system's error if it has no file descriptor left. After ErrStorage the batch may still appear when
// the log is reopened. After the others nothing was written.
func (l *Log) Append(batch []byte, leaderEpoch int32, opts AppendOptions) (AppendInfo, error) {
	parse := parseWhole
	if opts.ChecksumVerified {
		parse = parseHeader
	}
	h, err := parse(batch)
	if err == nil {
		err = l.checkFromClient(h, len(batch))
	}
	if err != nil {
		return AppendInfo{}, err
	}
	l.writer.lock()
	defer l.writer.unlock()
	return l.appendAsLeader(batch, h, leaderEpoch, opts)
}

// parseWhole parses the first batch in b and verifies its length and checksum.
func parseWhole(b []byte) (recordbatch.Header, error) {
	h, err := parseHeader(b)
	if err != nil {
		return h, err
	}
	if h.Size() > int64(len(b)) {
		return h, fmt.Errorf("%w: only %d of %d bytes are present", ErrCorruptBatch, len(b), h.Size())
	}
	return h, checkCRC(h, b)
}

// checkFromClient checks the rules that apply only to a new batch. A replicated batch may have gaps from compaction, so
// followers skip them.
func (l *Log) checkFromClient(h recordbatch.Header, size int) error {
	switch {
	case h.Size() != int64(size):
		return fmt.Errorf("%w: header says %d bytes, got %d", ErrCorruptBatch, h.Size(), size)
	case size > l.opts.MaxBatchBytes:
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrBatchTooLarge, size, l.opts.MaxBatchBytes)
	case h.RecordCount == 0 || h.RecordCount-1 != h.LastOffsetDelta:
		return fmt.Errorf("%w: record count %d does not match last offset delta %d",
			ErrCorruptBatch, h.RecordCount, h.LastOffsetDelta)
	case h.IsControl():
		return fmt.Errorf("%w: control batch from a client", ErrCorruptBatch)
	}
	return nil
}

// appendAsLeader implements Append. l.writer must be held.
//
// The producer check and the write happen under one lock. Otherwise a retry on a second connection could pass the check
// while the original is being written.
func (l *Log) appendAsLeader(batch []byte, h recordbatch.Header, leaderEpoch int32, opts AppendOptions) (AppendInfo, error) {
	if err := l.checkLeaderEpoch(leaderEpoch); err != nil {
		return AppendInfo{}, err
	}
	ps := l.producers
	repeat, err := ps.check(h, opts)
	if err != nil {
		return AppendInfo{}, err
	}
	if repeat != nil {
		return AppendInfo{
			BaseOffset: repeat.lastOffset - int64(repeat.offsetDelta), LastOffset: repeat.lastOffset,
			MaxTimestamp: repeat.maxTimestamp, LogStartOffset: l.StartOffset(), Duplicate: true,
		}, nil
	}
	if opts.LogAppendTimeMs > 0 {
		recordbatch.SetLogAppendTime(batch, opts.LogAppendTimeMs)
	}
	lostMarker := h.IsTransactional() && ps.txns.isOpen(h.ProducerID) && h.ProducerEpoch > ps.byID[h.ProducerID].epoch
	info, err := l.writeAsLeader(batch, leaderEpoch)
	if err == nil && h.IsTransactional() {
		info.LostMarker = lostMarker
		if e := ps.verifying[h.ProducerID]; e != nil && e.epoch <= h.ProducerEpoch {
			delete(ps.verifying, h.ProducerID) // the later batches of the transaction need no entry
		}
	}
	return info, err
}

// checkLeaderEpoch checks that a leader may append in leaderEpoch. l.writer must be held.
func (l *Log) checkLeaderEpoch(leaderEpoch int32) error {
	if err := l.writable(); err != nil {
		return err
	}
	if last, ok := l.view.Load().epochs.latest(); leaderEpoch < 0 || ok && leaderEpoch < last.epoch {
		return fmt.Errorf("%w: append in epoch %d, but the log already has epoch %d", ErrLeaderEpoch, leaderEpoch, last.epoch)
	}
	return nil
}

// writeAsLeader writes a checked batch at the end of the log. l.writer must be held.
//
// Setting the base offset and the leader epoch needs no new checksum, because both fields come before the checksummed
// bytes. Records store their offsets relative to the base, so a compressed batch stays compressed.
func (l *Log) writeAsLeader(batch []byte, leaderEpoch int32) (AppendInfo, error) {
	recordbatch.SetPosition(batch, l.next, leaderEpoch)
	h, err := parseHeader(batch)
	if err != nil {
		return AppendInfo{}, err
	}
	if err := l.write(batch, []recordbatch.Header{h}); err != nil {
		return AppendInfo{}, err
	}
	return AppendInfo{BaseOffset: h.BaseOffset, LastOffset: h.LastOffset(), MaxTimestamp: h.MaxTimestamp, LogStartOffset: l.StartOffset()}, nil
}

// AppendAsFollower appends fetched batches without changing them. leaderEpoch is the epoch of the fetch request.
//
// Each batch must start at the end of the log, or the error is ErrNonContiguous. Its epoch must be between the log's
// last epoch and leaderEpoch, or the error is ErrLeaderEpoch. The upper limit matters because a leader that is deposed
// during a fetch can return its successor's records (KAFKA-18723).
//
// The batches before an invalid one are appended, and the AppendInfo describes them. An incomplete last batch is
// ignored, since the next fetch returns it again.
//
// Sequence numbers are recorded but not checked. The leader has accepted these batches, and a follower that rejected
// one could never catch up.
func (l *Log) AppendAsFollower(batches []byte, leaderEpoch int32) (AppendInfo, error) {
	l.writer.lock()
	defer l.writer.unlock()
	info := AppendInfo{BaseOffset: l.next, LastOffset: l.next - 1, MaxTimestamp: noTimestamp, LogStartOffset: l.view.Load().start}
	if err := l.writable(); err != nil {
		return info, err
	}
	headers, refused := l.checkFromLeader(batches, leaderEpoch)
	for len(headers) > 0 {
		n, size := l.fitInSegment(headers)
		if err := l.write(batches[:size], headers[:n]); err != nil {
			return info, err
		}
		for _, h := range headers[:n] {
			info.LastOffset, info.MaxTimestamp = h.LastOffset(), max(info.MaxTimestamp, h.MaxTimestamp)
		}
		headers, batches = headers[n:], batches[size:]
	}
	return info, refused
}

// checkFromLeader returns the headers of the leading valid batches, and the error of the first invalid one.
func (l *Log) checkFromLeader(batches []byte, leaderEpoch int32) ([]recordbatch.Header, error) {
	var headers []recordbatch.Header
	next := l.next
	// Ignore epochs without records. For example, this replica led epoch 5 and appended nothing. The leader of epoch 6
	// may then send records of epoch 4.
	last, _ := l.view.Load().epochs.truncateEnd(next).latest()
	for newest := last.epoch; len(batches) > 0; {
		h, err := parseHeader(batches)
		if len(headers) > 0 && (len(batches) < recordbatch.HeaderBytes || err == nil && h.Size() > int64(len(batches))) {
			return headers, nil
		}
		if err == nil {
			h, err = parseWhole(batches)
		}
		switch {
		case err != nil:
			return headers, err
		case h.BaseOffset != next:
			return headers, fmt.Errorf("%w: batch starts at offset %d, but the log ends at %d",
				ErrNonContiguous, h.BaseOffset, next)
		case h.LeaderEpoch < newest || h.LeaderEpoch > leaderEpoch:
			return headers, fmt.Errorf("%w: batch at offset %d has epoch %d, want at least the log's epoch %d and at most the leader's epoch %d",
				ErrLeaderEpoch, h.BaseOffset, h.LeaderEpoch, newest, leaderEpoch)
		}
		headers = append(headers, h)
		next, newest = h.NextOffset(), h.LeaderEpoch
		batches = batches[h.Size():]
	}
	return headers, nil
}

// fitInSegment returns the number and total size of the leading batches that fit in one segment.
// They need only one write.
func (l *Log) fitInSegment(headers []recordbatch.Header) (n int, size int64) {
	active, nowMs := l.view.Load().active(), l.opts.Now().UnixMilli()
	if active.full(headers[0], 0, nowMs) {
		// The first batch starts a new segment, so measure against an empty one.
		active = &segment{opts: &l.opts, base: headers[0].BaseOffset, openedMs: nowMs}
	}
	for n = 0; n < len(headers) && !active.full(headers[n], size, nowMs); n++ {
		size += headers[n].Size()
	}
	return n, size
}

// write appends batches that fit in one segment. If the write fails, for example on a full disk, it truncates the
// partial data so that the log stays usable. If that fails too, the log is marked as failed. l.writer must be held.
func (l *Log) write(batches []byte, headers []recordbatch.Header) error {
	active, err := l.rollFor(headers[0])
	if err != nil {
		return err
	}
	position := active.size.Load()
	err = active.withFile(func(file vfs.File) error {
		if _, err := file.WriteAt(batches, position); err != nil {
			if undo := file.Truncate(position); undo != nil {
				return l.fail("append to", errors.Join(err, undo))
			}
			return noSpace(err)
		}
		return nil
	})
	switch {
	case errors.Is(err, ErrStorage):
		return err
	case err != nil:
		return l.writeError("append to", err)
	}
	l.commit(active, batches, headers)
	return nil
}

// commit updates the index, the epoch history and the producer state for written batches. It publishes the end offset
// last, so a reader that sees the new end also sees everything else. l.writer must be held.
//
//	writer stores   epochs, transactions and indexes -> segment size -> end offset
//	reader loads    end offset -> view -> segment size
func (l *Log) commit(active *segment, batches []byte, headers []recordbatch.Header) {
	if invariants.Enabled {
		l.assertAppend(headers)
	}
	nowMs := l.opts.Now().UnixMilli()
	position := active.size.Load()
	if position == 0 {
		active.openedMs = nowMs
	}
	for _, h := range headers {
		l.assignEpoch(epochEntry{h.LeaderEpoch, h.BaseOffset})
		l.producers.update(h, nowMs)
		if inTransaction(h) {
			l.commitTransactional(active, h, batches, nowMs)
		}
		active.addToIndex(h, position)
		position, batches = position+h.Size(), batches[h.Size():]
	}
	l.untouched.Store(false)
	l.next = headers[len(headers)-1].NextOffset()
	active.size.Store(position)
	l.end.Store(l.next)
}
