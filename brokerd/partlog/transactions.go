package partlog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// noneOpen stands for the first offset of the oldest open transaction when no transaction is open.
const noneOpen int64 = math.MaxInt64

// endedMax limits transactions.ended. The list normally has only the markers that are waiting for replication, but a
// replay adds all that it reads.
const endedMax = 1 << 16

// openTxn is a transaction that has records in the log and no marker yet.
type openTxn struct {
	producerID, firstOffset int64
	// startedMs is the broker's time at the first batch. The batch's own timestamp can be years old.
	startedMs int64
}

// endedTxn is a transaction that holds back the last stable offset until its marker is below the high watermark.
type endedTxn struct{ firstOffset, markerOffset int64 }

// transactions tracks the transactions of a log (KIP-98). Like the other producer state, it is derived from the
// batches, so all replicas agree. The zero value is empty.
type transactions struct {
	// open is sorted by first offset. firstOf has the first offset of each element by producer id.
	open    []openTxn
	firstOf map[int64]int64
	// ended has the transactions that were the oldest open one at their marker, so both of its fields rise. The others
	// never hold back the last stable offset: an older transaction ended after them. Readers share the array, so its
	// elements are never changed.
	ended []endedTxn
}

// inTransaction reports whether a batch can open or end a transaction. An empty batch cannot, because compaction may
// keep it for longer than its marker.
func inTransaction(h recordbatch.Header) bool {
	return h.IsTransactional() && h.RecordCount > 0 && h.ProducerID >= 0 && h.ProducerEpoch >= 0
}

// markerOf returns the marker in a batch with header h, or nil. A control batch of another type ends nothing.
func markerOf(h recordbatch.Header, batch []byte) *recordbatch.Marker {
	if !h.IsMarker() {
		return nil
	}
	m, err := recordbatch.ParseMarker(batch)
	if err != nil {
		return nil
	}
	return &m
}

func (t *transactions) isOpen(producerID int64) bool {
	_, open := t.firstOf[producerID]
	return open
}

// oldestOpen returns the first offset of the oldest open transaction, or noneOpen.
func (t *transactions) oldestOpen() int64 {
	if len(t.open) == 0 {
		return noneOpen
	}
	return t.open[0].firstOffset
}

// apply records a batch for which inTransaction is true. It returns the entry for the index of aborted transactions if
// the batch aborts one.
func (t *transactions) apply(h recordbatch.Header, marker *recordbatch.Marker, nowMs int64) (entry abortEntry, aborted bool) {
	first, open := t.firstOf[h.ProducerID]
	switch {
	case !open && !h.IsControl():
		t.begin(openTxn{h.ProducerID, h.BaseOffset, nowMs})
	case open && marker != nil:
		t.end(endedTxn{first, h.BaseOffset})
		return abortEntry{AbortedTxn{h.ProducerID, first}, h.BaseOffset, min(t.oldestOpen(), h.NextOffset())}, !marker.Commit
	}
	return abortEntry{}, false
}

func (t *transactions) begin(txn openTxn) {
	if t.firstOf == nil {
		t.firstOf = map[int64]int64{}
	}
	t.open, t.firstOf[txn.producerID] = append(t.open, txn), txn.firstOffset
}

func (t *transactions) end(txn endedTxn) {
	i, _ := slices.BinarySearchFunc(t.open, txn.firstOffset, func(o openTxn, first int64) int { return cmp.Compare(o.firstOffset, first) })
	delete(t.firstOf, t.open[i].producerID)
	if t.open = slices.Delete(t.open, i, i+1); i > 0 {
		return
	}
	if len(t.ended) >= endedMax {
		// Treat the older half as one long transaction. That can only lower the last stable offset.
		first := t.ended[0].firstOffset
		t.ended = slices.Clone(t.ended[endedMax/2:])
		t.ended[0].firstOffset = first
	}
	t.ended = append(t.ended, txn)
}

// unreplicated returns the end of ended whose markers are not below the high watermark.
func unreplicated(ended []endedTxn, high int64) []endedTxn {
	i, _ := slices.BinarySearchFunc(ended, high, func(e endedTxn, high int64) int { return cmp.Compare(e.markerOffset, high) })
	return ended[i:]
}

// undecided is the immutable part of transactions that readers need for the last stable offset.
type undecided struct {
	ended      []endedTxn
	oldestOpen int64
}

// allDecided is shared by the logs without transactions.
var allDecided = &undecided{oldestOpen: noneOpen}

// publishUndecided shows the current transactions to readers. It must run before the log's end offset passes the
// batches that changed them. l.writer must be held.
func (l *Log) publishUndecided() {
	t := &l.producers.txns
	if len(t.open)+len(t.ended) == 0 {
		l.undecided.Store(allDecided)
		return
	}
	l.undecided.Store(&undecided{ended: t.ended, oldestOpen: t.oldestOpen()})
}

// LastStableOffset returns the offset at which a read_committed reader must stop, given the high watermark (I25). That
// is the first offset of the oldest transaction whose marker is not below high. It takes no lock.
//
// For example, transaction A has offsets 10 and 12 and its marker at 14. B has 11 and is open:
//
//	high watermark       10   11 to 14   15 and more
//	last stable offset   10   10         11
//
// If DeleteRecords or retention has cut into an open transaction, the result is the log start offset.
func (l *Log) LastStableOffset(high int64) int64 {
	u := l.undecided.Load()
	first := u.oldestOpen
	if ended := unreplicated(u.ended, high); len(ended) > 0 {
		first = ended[0].firstOffset
	}
	return min(max(first, l.StartOffset()), high)
}

// ForgetReplicated frees the memory of the transactions whose markers are below the high watermark. It takes no lock if
// the log has no such transaction.
func (l *Log) ForgetReplicated(high int64) {
	if ended := l.undecided.Load().ended; len(ended) == 0 || ended[0].markerOffset >= high {
		return
	}
	l.writer.lock()
	defer l.writer.unlock()
	t := &l.producers.txns
	t.ended = append([]endedTxn(nil), unreplicated(t.ended, high)...)
	l.publishUndecided()
}

// commitTransactional updates the transactions for a written batch for which inTransaction is true. l.writer must be
// held.
func (l *Log) commitTransactional(active *segment, h recordbatch.Header, batch []byte, nowMs int64) {
	l.transactionalEnd.Store(h.NextOffset())
	aborts := active.aborts.Load()
	entry, aborted := l.producers.updateTransaction(h, markerOf(h, batch), nowMs)
	oldest := l.producers.txns.oldestOpen()
	if aborted {
		active.aborts.Store(newAbortIndex(append(aborts.entries, entry), oldest))
	} else if oldest != aborts.oldestOpen {
		active.aborts.Store(newAbortIndex(aborts.entries, oldest))
	}
	if oldest != l.undecided.Load().oldestOpen {
		l.publishUndecided()
	}
}

// TransactionalEnd returns an offset above all records and markers of transactions, or 0 if the log has none. It can be
// too high after Open or a truncation. It takes no lock.
func (l *Log) TransactionalEnd() int64 { return l.transactionalEnd.Load() }

// findTransactionalEnd sets TransactionalEnd for a log that is not in use yet. A killed process may have left the last
// batches of a transaction in the page cache.
func (l *Log) findTransactionalEnd() {
	for id, p := range l.producers.byID {
		if p.marker != nil || l.producers.txns.isOpen(id) {
			l.transactionalEnd.Store(l.next)
			return
		}
	}
}

// OpenTxn describes a transaction that has no marker yet.
type OpenTxn struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// Started is this broker's time when it appended the first batch. If a crash or a truncation made it replay that
	// batch, it is the time of the replay.
	Started time.Time
}

// OpenTransactions returns the number of open transactions, and the one with the lowest first offset.
func (l *Log) OpenTransactions() (count int, oldest OpenTxn) {
	if l.undecided.Load().oldestOpen == noneOpen {
		return 0, OpenTxn{}
	}
	l.writer.lock()
	defer l.writer.unlock()
	open := l.producers.txns.open
	if len(open) == 0 {
		return 0, OpenTxn{}
	}
	o := open[0]
	return len(open), OpenTxn{o.producerID, l.producers.byID[o.producerID].epoch, o.firstOffset, time.UnixMilli(o.startedMs)}
}

// MarkerSource says who sent a marker, and for which transaction.
type MarkerSource struct {
	// Operator is true if a person ends a hanging transaction. The other fields and the marker's coordinator epoch are
	// then ignored.
	Operator bool
	// PrepareOffset is the offset of the transaction's Prepare record in __transaction_state.
	PrepareOffset int64
	// TV2 is true if that record raised the producer epoch (KIP-890).
	TV2 bool
}

// lastMarker describes the newest marker of a producer.
type lastMarker struct {
	offset           int64
	coordinatorEpoch int32
	// prepareOffset is that of the coordinator's last marker in leaderEpoch, which is NoEpoch if this replica did not
	// append one as the leader. It is valid only in that leader epoch: afterwards the marker may have been truncated,
	// and a repeat must be written. Neither field is stored.
	leaderEpoch   int32
	prepareOffset int64
}

// AppendMarker ends a transaction on the leader (I28). It also writes a coordinator's marker if no transaction is open,
// because the marker fences the producer's late batches (KAFKA-19999).
//
// If the coordinator repeats a marker, AppendMarker writes nothing. It returns the offset of the original and sets
// Duplicate.
//
// The errors are ErrCoordinatorFenced, ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrLeaderEpoch, ErrNoSpace,
// ErrClosed and ErrStorage.
func (l *Log) AppendMarker(m recordbatch.Marker, leaderEpoch int32, from MarkerSource) (AppendInfo, error) {
	l.writer.lock()
	defer l.writer.unlock()
	if err := l.checkLeaderEpoch(leaderEpoch); err != nil {
		return AppendInfo{}, err
	}
	ps := l.producers
	var repeat bool
	var err error
	if from.Operator {
		m.CoordinatorEpoch, err = ps.checkOperatorMarker(m)
	} else {
		repeat, err = ps.checkMarker(m, leaderEpoch, from)
	}
	if err != nil {
		return AppendInfo{}, err
	}
	if repeat {
		offset := ps.byID[m.ProducerID].marker.offset
		return AppendInfo{BaseOffset: offset, LastOffset: offset, MaxTimestamp: noTimestamp, LogStartOffset: l.StartOffset(), Duplicate: true}, nil
	}
	info, err := l.writeAsLeader(m.Batch(l.opts.Now().UnixMilli()), leaderEpoch)
	if err != nil {
		return AppendInfo{}, err
	}
	if last := ps.byID[m.ProducerID].marker; !from.Operator {
		last.leaderEpoch, last.prepareOffset = leaderEpoch, from.PrepareOffset
	}
	// With TV2, the next transaction has the marker's epoch, and its verification may have begun already.
	if e := ps.verifying[m.ProducerID]; e != nil && (from.Operator || !from.TV2 || e.epoch != m.ProducerEpoch) {
		delete(ps.verifying, m.ProducerID)
	}
	return info, nil
}

// checkMarker checks a coordinator's marker, and reports whether it repeats one that the log has.
//
// With TV1 all transactions of a producer have the same epoch. Only the Prepare offset shows that a late marker belongs
// to an earlier transaction than the open one.
func (ps *producers) checkMarker(m recordbatch.Marker, leaderEpoch int32, from MarkerSource) (repeat bool, err error) {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return false, fmt.Errorf("%w: marker for producer %d in epoch %d, expected no negative number",
			ErrInvalidProducerEpoch, m.ProducerID, m.ProducerEpoch)
	}
	p := ps.byID[m.ProducerID]
	if p == nil {
		return false, nil
	}
	last := p.marker
	if last != nil && m.CoordinatorEpoch < last.coordinatorEpoch {
		return false, fmt.Errorf("%w: marker for producer %d from coordinator epoch %d, the log has %d",
			ErrCoordinatorFenced, m.ProducerID, m.CoordinatorEpoch, last.coordinatorEpoch)
	}
	if err := p.checkEpoch(m.ProducerID, m.ProducerEpoch); err != nil {
		return false, err
	}
	if last != nil && last.leaderEpoch == leaderEpoch && m.CoordinatorEpoch == last.coordinatorEpoch && from.PrepareOffset <= last.prepareOffset {
		return true, nil
	}
	if from.TV2 && m.ProducerEpoch == p.epoch && ps.txns.isOpen(m.ProducerID) {
		return false, fmt.Errorf("%w: the marker for producer %d belongs to the transaction before epoch %d",
			ErrInvalidProducerEpoch, m.ProducerID, p.epoch)
	}
	return false, nil
}

// checkOperatorMarker checks an operator's marker, and returns the coordinator epoch to write. It is the log's own,
// because a higher one would fence the real coordinator.
func (ps *producers) checkOperatorMarker(m recordbatch.Marker) (coordinatorEpoch int32, err error) {
	p := ps.byID[m.ProducerID]
	switch {
	case !ps.txns.isOpen(m.ProducerID):
		return 0, fmt.Errorf("%w: producer %d has no open transaction in this partition", ErrInvalidTxnState, m.ProducerID)
	case m.ProducerEpoch != p.epoch:
		return 0, fmt.Errorf("%w: marker for producer %d in epoch %d, the open transaction has epoch %d",
			ErrInvalidProducerEpoch, m.ProducerID, m.ProducerEpoch, p.epoch)
	case p.marker == nil:
		return 0, nil
	}
	return p.marker.coordinatorEpoch, nil
}
