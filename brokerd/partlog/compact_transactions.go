package partlog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// txnRemains says what a compaction has found of the transaction that a producer's next marker ends.
type txnRemains uint8

const (
	noRecords      txnRemains = iota // an earlier compaction removed all records, or the transaction had none
	recordsRemoved                   // this compaction removes the last records
	recordsKept
)

// loadAborted sets c.aborted to the aborted transactions that overlap a sealed segment. Their markers can be in any
// later segment, even in the active one.
func (c *compaction) loadAborted(s *segment) (*abortIndex, error) {
	c.aborted = nil
	x, err := c.l.abortsOf(c.v, c.v.indexOf(s.base))
	if err != nil || x == noTransactions {
		return x, err
	}
	c.aborted, err = c.l.abortedBetween(c.v, s.base, c.endOf(s))
	slices.SortFunc(c.aborted, func(a, b abortEntry) int { return a.compare(b.ProducerID, b.markerOffset) })
	return x, err
}

// compare orders entries by producer id, and then by marker offset.
func (e abortEntry) compare(producerID, offset int64) int {
	return cmp.Or(cmp.Compare(e.ProducerID, producerID), cmp.Compare(e.markerOffset, offset))
}

// abortOf returns the aborted transaction that a batch or a marker of the current segment belongs to.
func (c *compaction) abortOf(h recordbatch.Header) (entry abortEntry, aborted bool) {
	i, _ := slices.BinarySearchFunc(c.aborted, h, func(e abortEntry, h recordbatch.Header) int { return e.compare(h.ProducerID, h.BaseOffset) })
	if !inTransaction(h) || i == len(c.aborted) {
		return abortEntry{}, false
	}
	entry = c.aborted[i]
	return entry, entry.ProducerID == h.ProducerID && entry.FirstOffset <= h.BaseOffset
}

// noteRemains records whether a batch keeps any record.
func (c *compaction) noteRemains(h recordbatch.Header, kept bool) {
	switch {
	case !inTransaction(h):
	case kept:
		c.remains[h.ProducerID] = recordsKept
	default:
		c.remains[h.ProducerID] = max(c.remains[h.ProducerID], recordsRemoved)
	}
}

// compactMarker keeps a marker or removes it. As with a tombstone, that takes two compactions. The one that finds no
// record of the transaction left sets the marker's delete horizon, and a later one removes the marker (KIP-534).
//
// A replica that copies this log can get a marker with a horizon after records that the leader has since removed. So
// the horizon alone proves nothing, and each compaction counts the records again from the log start (KAFKA-8351).
//
// A producer's newest marker stays until the producer expires, because a replay takes the producer epoch and the
// coordinator epoch from it.
func (r *segmentWriter) compactMarker(h recordbatch.Header, batch []byte) error {
	remains, horizon, now := r.remains[h.ProducerID], deleteHorizon(h), r.l.opts.Now()
	delete(r.remains, h.ProducerID)
	_, newest := slices.BinarySearch(r.remembered, h.LastOffset())
	newest = newest || r.isLast(h)
	switch {
	case remains == recordsKept:
	case horizon == noTimestamp:
		marked, err := r.p.Filter(batch, now.Add(r.p.TombstoneAge).UnixMilli(), func(int64, []byte, bool) bool { return true })
		if err != nil {
			return fmt.Errorf("%w: marker at offset %d: %w", ErrCorruptBatch, h.BaseOffset, err)
		}
		batch = marked
	case remains == noRecords && horizon <= now.UnixMilli() && !newest && !r.keepMarkers:
		r.removedMarker = h.BaseOffset
		return r.drop(h)
	}
	return r.keepUnchanged(h, batch)
}

// keepUnchanged keeps a batch with all its records. An abort marker keeps its entry in the index, and only then: without
// the entry clients would show aborted records, and without the marker they would skip the producer's later commits.
func (r *segmentWriter) keepUnchanged(h recordbatch.Header, batch []byte) error {
	if entry, aborted := r.abortOf(h); aborted && entry.markerOffset == h.BaseOffset {
		r.aborts = append(r.aborts, entry)
	}
	return r.keep(batch)
}

// abortIndex returns the index of the new segment.
func (r *segmentWriter) abortIndex() *abortIndex {
	if !r.index.transactional {
		return noTransactions
	}
	return newAbortIndex(r.aborts, r.oldestOpen)
}
