package partlog_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

const abort, commit = false, true

// txnLog is a log with a clock, and with producers that behave well. The value of each record is its offset.
type txnLog struct {
	t    fatalf
	l    *partlog.Log
	disk *partlogtest.CrashFS
	opts partlog.Options
	now  time.Time
	// epochs has the producer epochs, and prepares counts the Prepare records of the coordinator.
	epochs   map[int64]int16
	prepares int64
}

func newTxnLog(t fatalf) *txnLog {
	x := &txnLog{t: t, disk: newDisk(), now: clock, epochs: map[int64]int16{}}
	x.opts = options(x.disk)
	x.opts.Now = func() time.Time { return x.now }
	x.l = mustOpen(t, x.opts)
	return x
}

func (x *txnLog) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatalf("%v", err)
	}
}

// producer returns the state of a producer. An unknown one has -1 in all numbers.
func (x *txnLog) producer(id int64) partlog.ActiveProducer {
	for _, p := range x.l.ActiveProducers() {
		if p.ID == id {
			return p
		}
	}
	return partlog.ActiveProducer{ID: -1, Epoch: -1, LastSequence: -1, LastTimestampMs: -1, CoordinatorEpoch: -1, TxnFirstOffset: -1}
}

// tryWrite appends a batch in the transaction of a producer, or outside any transaction if id is negative.
func (x *txnLog) tryWrite(id int64, keys ...string) error {
	pairs := make([][2]string, len(keys))
	for i, key := range keys {
		pairs[i] = [2]string{key, fmt.Sprint(x.l.EndOffset() + int64(i))}
	}
	if id < 0 {
		_, err := x.l.Append(keyed(x.t, recordbatch.BuildOptions{}, pairs...), 0, partlog.AppendOptions{})
		return err
	}
	w := partlog.TxnWrite{ProducerID: id, ProducerEpoch: x.epochs[id]}
	if p := x.producer(id); p.Epoch == w.ProducerEpoch {
		w.BaseSequence = p.LastSequence + 1
	}
	v, err := x.l.BeginVerification(w)
	if err == nil {
		_, err = x.l.Append(txnBatch(x.t, w, pairs...), 0, partlog.AppendOptions{Verification: v.Confirmed(0)})
	}
	return err
}

func txnBatch(t fatalf, w partlog.TxnWrite, pairs ...[2]string) []byte {
	producer := &recordbatch.Producer{ID: w.ProducerID, Epoch: w.ProducerEpoch, BaseSequence: w.BaseSequence}
	return keyed(t, recordbatch.BuildOptions{Producer: producer, Attributes: recordbatch.AttrTransactional}, pairs...)
}

func (x *txnLog) write(id int64, keys ...string) { x.t.Helper(); x.must(x.tryWrite(id, keys...)) }

func (x *txnLog) tryEnd(id int64, commit bool) error {
	x.prepares++
	_, err := x.l.AppendMarker(recordbatch.Marker{ProducerID: id, ProducerEpoch: x.epochs[id], Commit: commit},
		0, partlog.MarkerSource{PrepareOffset: x.prepares})
	return err
}

func (x *txnLog) end(id int64, commit bool) { x.t.Helper(); x.must(x.tryEnd(id, commit)) }

// seal starts a new segment with a record outside any transaction.
func (x *txnLog) seal() {
	x.t.Helper()
	x.l.SetSegmentBytes(1)
	x.write(-1, "end")
	x.l.SetSegmentBytes(everything)
}

// retain writes a checkpoint, and deletes the segments below the log start offset.
func (x *txnLog) retain() {
	x.t.Helper()
	_, err := x.l.Retain(partlog.RetentionPolicy{Bytes: -1, Age: -1, UpTo: x.l.EndOffset()}, x.now)
	x.must(err)
}

// kill opens the log again after a process crash, without the files that have one of the suffixes.
func (x *txnLog) kill(lost ...string) {
	x.t.Helper()
	x.disk = x.disk.Kill()
	for _, suffix := range lost {
		for _, name := range x.files(suffix) {
			x.must(x.disk.Remove(dir + "/" + name))
		}
	}
	x.opts.FS, x.opts.Files = x.disk, vfs.NewFileBudget(8)
	x.l = mustOpen(x.t, x.opts)
}

func (x *txnLog) files(suffix string) (found []string) {
	names, err := x.disk.ReadDir(dir)
	x.must(err)
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			found = append(found, name)
		}
	}
	return found
}

// cleanPolicy returns a policy with a delete.retention.ms of one hour.
func (x *txnLog) cleanPolicy(high int64) partlog.CleanPolicy {
	p := policy(x.l)
	p.UpTo, p.TombstoneAge = x.l.LastStableOffset(high), time.Hour
	return p
}

// clean seals the active segment and compacts the log, two hours after the last time.
func (x *txnLog) clean() {
	x.t.Helper()
	x.now = x.now.Add(2 * time.Hour)
	x.seal()
	mustClean(x.t, x.l, x.cleanPolicy(x.l.EndOffset()))
}

// markers returns the offsets of the markers in the log.
func (x *txnLog) markers() (offsets []int64) {
	for _, batch := range readAll(x.t, x.l) {
		if _, err := recordbatch.ParseMarker(batch); err == nil {
			offsets = append(offsets, firstOf(batch))
		}
	}
	return offsets
}

// wantCommitted checks what a read_committed consumer reads if all is replicated, with small and with large fetches.
func (x *txnLog) wantCommitted(want string) {
	x.t.Helper()
	for _, maxBytes := range []int{1, everything} {
		found, err := consume(x.l,
			partlog.ReadRequest{Offset: x.l.StartOffset(), MaxBytes: maxBytes, UpTo: x.l.LastStableOffset(x.l.EndOffset())})
		var got []string
		for _, e := range found {
			got = append(got, e.key+"="+e.value)
		}
		if err != nil || strings.Join(got, " ") != want {
			x.t.Fatalf("I25: fetches of %d bytes read %q, want %q: %v\n%s", maxBytes, got, want, err, show(x.t, x.l))
		}
	}
}

// emptyReadError is the offset at which consume got no records.
type emptyReadError int64

func (e emptyReadError) Error() string { return fmt.Sprintf("no records at offset %d", int64(e)) }

// consume reads up to r.UpTo like a Java consumer with read_committed. It keeps nothing but its position between two
// fetches.
func consume(l *partlog.Log, r partlog.ReadRequest) (found []entry, err error) {
	r.MinOneBatch, r.SkipEmpty, r.ListAborted = true, true, true
	for r.Offset < r.UpTo {
		info, err := l.ReadWith(r)
		if err != nil {
			return found, fmt.Errorf("read at offset %d: %w", r.Offset, err)
		}
		if len(info.Records) == 0 {
			return found, emptyReadError(r.Offset)
		}
		skipping := map[int64]bool{}
		for batch := range recordbatch.Split(info.Records) {
			h, err := recordbatch.Parse(batch)
			for ; len(info.Aborted) > 0 && info.Aborted[0].FirstOffset <= h.LastOffset(); info.Aborted = info.Aborted[1:] {
				skipping[info.Aborted[0].ProducerID] = true
			}
			switch m, _ := recordbatch.ParseMarker(batch); {
			case err != nil:
			case h.IsControl():
				skipping[h.ProducerID] = skipping[h.ProducerID] && m.Commit
			case !h.IsTransactional() || !skipping[h.ProducerID]:
				err = recordbatch.Iterate(batch, everything, func(record recordbatch.Record) bool {
					if record.Offset >= r.Offset {
						found = append(found, entry{offset: record.Offset, key: string(record.Key), value: string(record.Value)})
					}
					return true
				})
			}
			if err != nil {
				return found, err
			}
			r.Offset = h.NextOffset()
		}
	}
	return found, nil
}
