package partlog_test

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

var txnSeeds = flag.Int("txn-seeds", 0,
	"number of random logs with transactions; a tenth as many also crash at every write")

// txnBatchModel is a batch as it was appended. A marker has no keys, and a batch outside a transaction has producer -1.
type txnBatchModel struct {
	offset, producer int64
	keys             []string
	commit           bool
}

func (b txnBatchModel) next() int64 { return b.offset + int64(max(len(b.keys), 1)) }

// txnModel applies random operations to a log. The model is the list of all batches, and is never compacted.
type txnModel struct {
	*txnLog
	rnd     *rand.Rand
	batches []txnBatchModel
	high    int64
	// cleanedTo is the offset below which compaction may have removed records.
	cleanedTo int64
	history   []string
}

func newTxnModel(t *testing.T, seed uint64) *txnModel {
	m := &txnModel{txnLog: newTxnLog(t), rnd: rand.New(rand.NewPCG(seed, 0)), history: []string{fmt.Sprint("seed ", seed)}}
	m.opts.SegmentBytes, m.opts.IndexIntervalBytes = 200+m.rnd.Int64N(600), 150
	m.kill()
	return m
}

// markerOf returns the marker that ends the transaction of batch number i.
func (m *txnModel) markerOf(i int) (marker txnBatchModel, ended bool) {
	for _, b := range m.batches[i:] {
		if b.producer == m.batches[i].producer && b.keys == nil {
			return b, true
		}
	}
	return marker, false
}

// stable returns the last stable offset of a log that knows the batches from known on.
func (m *txnModel) stable(known int64) int64 {
	for i, b := range m.batches {
		marker, ended := m.markerOf(i)
		if b.next() > known && b.producer >= 0 && b.keys != nil && (!ended || marker.offset >= m.high) {
			return min(max(b.offset, m.l.StartOffset()), m.high)
		}
	}
	return m.high
}

// committed returns the records that are outside a transaction or in a committed one.
func (m *txnModel) committed() (records []entry) {
	for i, b := range m.batches {
		if marker, _ := m.markerOf(i); b.producer < 0 || marker.commit {
			for k, key := range b.keys {
				records = append(records, entry{offset: b.offset + int64(k), key: key, value: fmt.Sprint(b.offset + int64(k))})
			}
		}
	}
	return records
}

// check compares a log with the model. A log may forget the part of a transaction below the log start offset, because
// only a snapshot has it.
func (m *txnModel) check(l *partlog.Log) error {
	start, stable := l.StartOffset(), l.LastStableOffset(m.high)
	if least, most := m.stable(0), m.stable(start); stable < least || stable > most {
		return fmt.Errorf("the last stable offset is %d, want %d to %d", stable, least, most)
	}
	all := m.committed()
	for _, from := range []int64{start, start + m.rnd.Int64N(stable-start+1)} {
		got, err := consume(l, partlog.ReadRequest{Offset: from, MaxBytes: 1 + m.rnd.IntN(500), UpTo: stable})
		if err != nil {
			return err
		}
		for i, e := range all {
			replaced := e.offset < m.cleanedTo &&
				slices.ContainsFunc(all[i+1:], func(later entry) bool { return later.key == e.key })
			switch {
			case e.offset < from || e.offset >= stable:
			case len(got) > 0 && got[0] == e:
				got = got[1:]
			case !replaced:
				return fmt.Errorf("a consumer from offset %d reads %v instead of %v", from, got[:min(len(got), 1)], e)
			}
		}
		if len(got) > 0 {
			return fmt.Errorf("a consumer from offset %d reads %v, which is not committed", from, got[0])
		}
	}
	return nil
}

// verify fails the test if err is set, or if the log differs from the model.
func (m *txnModel) verify(err error) {
	m.t.Helper()
	if err == nil {
		err = m.check(m.l)
	}
	if err != nil {
		m.t.Fatalf("I25: %v\nhigh watermark %d after %q\n%+v\n%s", err, m.high, m.history, m.batches, show(m.t, m.l))
	}
}

// trim drops the batches that the log has lost at its end.
func (m *txnModel) trim() {
	end := m.l.EndOffset()
	m.batches = slices.DeleteFunc(m.batches, func(b txnBatchModel) bool { return b.next() > end })
	m.high = min(m.high, end)
}

// step runs one random operation. It changes the model first, so that a crash can only leave the log shorter.
func (m *txnModel) step() error {
	id, end := m.rnd.Int64N(4)-1, m.l.EndOffset()
	did := func(format string, args ...any) { m.history = append(m.history, fmt.Sprintf(format, args...)) }
	switch n := m.rnd.IntN(100); {
	case n < 30 || n < 54 && id < 0:
		keys := []string{fmt.Sprint("k", m.rnd.IntN(4)), fmt.Sprint("k", m.rnd.IntN(4))}[:1+m.rnd.IntN(2)]
		if m.rnd.IntN(5) == 0 {
			keys[0] = fmt.Sprint("only", end) // stays, and so does the marker of its transaction
		}
		m.batches = append(m.batches, txnBatchModel{offset: end, producer: id, keys: keys})
		return m.tryWrite(id, keys...)
	case n < 54:
		b := txnBatchModel{offset: end, producer: id, commit: m.rnd.IntN(2) == 0}
		m.batches, m.epochs[id] = append(m.batches, b), m.epochs[id]+int16(m.rnd.IntN(2))
		return m.tryEnd(id, b.commit)
	case n < 68 && len(m.batches) > 0:
		m.high = max(m.high, m.batches[max(len(m.batches)-1-m.rnd.IntN(4), 0)].next())
		did("high %d", m.high)
		m.l.ForgetReplicated(m.high)
	case n < 80:
		m.now = m.now.Add(time.Duration(m.rnd.IntN(10)) * time.Hour)
		p := m.cleanPolicy(m.high)
		p.MaxKeys, m.cleanedTo = 1+m.rnd.IntN(12), max(m.cleanedTo, p.UpTo)
		did("clean to %d of %d", p.UpTo, end)
		_, err := m.l.Clean(p)
		return err
	case n < 84:
		to := m.high + m.rnd.Int64N(end-m.high+1)
		did("truncate %d to %d", end, to)
		if err := m.l.TruncateTo(to); err != nil {
			return err
		}
		m.trim()
	case n < 86:
		to := m.rnd.Int64N(m.high + 1)
		did("start %d", to)
		return m.l.SetStartOffset(to)
	case n < 92:
		did("checkpoint at %d", end)
		_, err := m.l.Retain(partlog.RetentionPolicy{Bytes: -1, Age: -1, UpTo: m.high}, m.now)
		return err
	case n < 96:
		did("close at %d", end)
		partlog.PrepareClose([]*partlog.Log{m.l}, 1+m.rnd.IntN(2))
		if err := m.l.Close(); err != nil {
			return err
		}
		return m.reopen(m.disk)
	default:
		did("crash at %d", end)
		return m.crash()
	}
	return nil
}

// crash cuts the power or kills the process, and opens the log again.
func (m *txnModel) crash() error {
	if m.rnd.IntN(2) == 0 {
		return m.reopen(m.disk.Kill())
	}
	return m.reopen(m.disk.TornPowerCut(m.rnd))
}

// reopen opens the log on disk. Sometimes it first deletes or damages small files.
func (m *txnModel) reopen(disk *partlogtest.CrashFS) error {
	names, _ := disk.ReadDir(dir) // a power cut can take the directory
	careless := m.rnd.IntN(2) == 0
	for _, name := range names {
		derived := slices.ContainsFunc([]string{".aborted", ".index", ".snapshot"}, func(s string) bool {
			return len(name) > 20 && name[20:] == s
		})
		if !careless || !derived || m.rnd.IntN(2) == 0 {
			continue
		}
		m.history = append(m.history, "lose "+name)
		if err := disk.Remove(dir + "/" + name); err != nil {
			return err
		}
	}
	m.disk, m.opts.FS, m.opts.Files = disk, disk, vfs.NewFileBudget(8)
	l, err := partlog.Open(dir, m.opts)
	if err == nil {
		m.l = l
		m.trim()
	}
	return err
}

// copyOf returns a new replica of the log.
func (m *txnModel) copyOf() *partlog.Log {
	opts := m.opts
	opts.FS, opts.SegmentBytes = newDisk(), 500
	l := mustOpen(m.t, opts)
	batches := readAll(m.t, m.l)
	if len(batches) == 0 {
		return m.l
	}
	m.must(l.TruncateFullyAndStartAt(firstOf(batches[0])))
	_, err := l.AppendAsFollower(slices.Concat(batches...), 0)
	m.must(errors.Join(err, l.SetStartOffset(m.l.StartOffset())))
	return l
}

func seedsOr(usual, short int) uint64 {
	switch {
	case *txnSeeds > 0:
		return uint64(*txnSeeds)
	case testing.Short():
		return uint64(short)
	}
	return uint64(usual)
}

// A consumer of a random log, and of a copy of it, reads what a simple filter selects from all appended batches (I25).
func TestReadCommittedEqualsASimpleFilter(t *testing.T) {
	t.Parallel()
	removedMarkers := 0
	for seed := range seedsOr(100, 30) {
		m := newTxnModel(t, seed)
		for range 200 {
			// Some states go unread, so that the operations also meet indexes that are not loaded.
			if err := m.step(); err != nil || m.rnd.IntN(4) == 0 {
				m.verify(err)
			}
		}
		m.verify(m.check(m.copyOf()))
		kept := m.markers()
		for _, b := range m.batches {
			if b.keys == nil && b.offset >= m.l.StartOffset() && !slices.Contains(kept, b.offset) {
				removedMarkers++
			}
		}
	}
	if removedMarkers == 0 {
		t.Error("no compaction removed a marker")
	}
}

// The test repeats a random history, and crashes before each of its writes in turn. With -short it takes every seventh.
func TestReadCommittedSurvivesACrashAtEveryWrite(t *testing.T) {
	t.Parallel()
	stride := 1
	if testing.Short() {
		stride = 7
	}
	for seed := range max(seedsOr(10, 10)/10, 1) {
		for cut, ran := 0, math.MaxInt; cut < ran; cut += stride {
			m := newTxnModel(t, seed)
			// Each reopening changes the disk, so count the writes across them.
			writes, crashed := 0, false
			hook := func(partlogtest.Op) error {
				if writes++; writes > cut {
					return partlogtest.ErrPowerCut
				}
				return nil
			}
			for i := 0; i < 120 && !crashed; i++ {
				m.disk.Hook(hook)
				err := m.step()
				if crashed = writes > cut; err != nil && !crashed {
					m.verify(err)
				}
			}
			if !crashed {
				ran = writes
			}
			m.history = append(m.history, fmt.Sprint("crash before write ", cut))
			m.verify(m.crash())
			for range 10 {
				m.must(m.step())
			}
			m.verify(nil)
		}
	}
}
