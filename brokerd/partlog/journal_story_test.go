package partlog_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

var journalSeeds = flag.Int("journal-seeds", 0,
	"number of random stories that crash at every write, besides the fixed one")

const (
	journalDir = "/data"
	// tinyJournal has room for three frames in each half.
	tinyJournal = partlog.JournalBytesMin + 4*4096
)

func logDirOf(_ [16]byte, partition int32) string {
	return fmt.Sprintf("%s/log-%d", journalDir, partition)
}

// modelLog says what a log must hold after a crash. Each batch has one record with a unique value.
type modelLog struct {
	*partlog.Log
	// values has the record at each offset. during has those that an interrupted step was removing.
	values, during map[int64]string
	// The offsets from start to durable must survive, except those in compacted.
	start, durable int64
	compacted      map[int64]bool
	cleanedTo      int64
}

// journalStory runs operations on three logs and their journal.
type journalStory struct {
	t       testing.TB
	fsys    *partlogtest.CrashFS
	journal *partlog.Journal
	logs    [3]modelLog
	// written makes the values unique.
	written int
}

func newJournalStory(t testing.TB, fsys *partlogtest.CrashFS) *journalStory {
	s := &journalStory{t: t, fsys: fsys}
	for i := range s.logs {
		s.logs[i] = modelLog{values: map[int64]string{}, compacted: map[int64]bool{}}
	}
	return s
}

func (s *journalStory) openJournal() (replayed partlog.Replayed, err error) {
	if err := errors.Join(s.fsys.MkdirAll(journalDir), s.fsys.SyncDir("/")); err != nil {
		return replayed, err
	}
	s.journal, replayed, err = partlog.OpenJournal(partlog.JournalOptions{
		FS: s.fsys, Files: vfs.NewFileBudget(8), Dir: journalDir, LogDir: logDirOf, EntryBytesMax: 2000,
	})
	return replayed, err
}

func (s *journalStory) openLog(i int) (err error) {
	opts := options(s.fsys)
	opts.Partition, opts.SegmentBytes, opts.Journal = int32(i), 2500, s.journal
	s.logs[i].Log, err = partlog.Open(logDirOf(topicID, int32(i)), opts)
	return err
}

// start opens the journal and the logs. A crash never counts as damage.
func (s *journalStory) start() error {
	replayed, err := s.openJournal()
	if err == nil && (replayed.Damage != nil || len(replayed.Gaps) > 0) {
		s.t.Fatalf("I34: the replay reports %+v", replayed)
	}
	for i := 0; i < len(s.logs) && err == nil; i++ {
		if err = s.openLog(i); err == nil && s.logs[i].Recovered().JournalMissing {
			s.t.Fatalf("I34: log %d misses its journal", i)
		}
	}
	return err
}

func (s *journalStory) append(i, bytes int) error {
	l := &s.logs[i]
	s.written++
	value := fmt.Sprintf("%d/%d%s", s.written%3, s.written, strings.Repeat(".", bytes))
	batch, err := recordbatch.Build([]recordbatch.Record{
		{TimestampMs: clock.UnixMilli(), Key: []byte(value[:1]), Value: []byte(value)},
	}, recordbatch.BuildOptions{})
	if err != nil {
		return err
	}
	l.values[l.EndOffset()] = value
	_, err = l.Append(batch, 1, partlog.AppendOptions{})
	return err
}

// commit does what a broker does. It runs meanwhile after the first logs are in the frame, if a later one is refused.
func (s *journalStory) commit(meanwhile func() error) error {
	var own []*partlog.Log
	var err error
	logs := []*partlog.Log{s.logs[0].Log, s.logs[1].Log, s.logs[2].Log}
	err = errors.Join(s.journal.Commit(logs, func(i int, _ partlog.Refusal) {
		if own = append(own, logs[i]); meanwhile != nil {
			err, meanwhile = meanwhile(), nil
		}
	}), err)
	for _, l := range own {
		if s.noteDurable(); err == nil {
			err = s.journal.Flush(l)
		}
	}
	return err
}

func (s *journalStory) noteDurable() {
	for i := range s.logs {
		if l := &s.logs[i]; l.Log != nil && l.during == nil {
			l.durable = max(l.durable, l.DurableOffset())
		}
	}
}

// removing runs a change that removes the offsets from end on.
func (s *journalStory) removing(i int, end int64, change func() error) error {
	l := &s.logs[i]
	l.durable, l.during = min(l.durable, end), maps.Clone(l.values)
	maps.DeleteFunc(l.values, func(offset int64, _ string) bool { return offset >= end })
	if err := change(); err != nil {
		return err
	}
	l.during = nil
	maps.DeleteFunc(l.compacted, func(offset int64, _ bool) bool { return offset >= end })
	return nil
}

func (s *journalStory) truncate(i int, by int64) error {
	l := &s.logs[i]
	end := min(max(l.EndOffset()-by, l.StartOffset(), l.cleanedTo), l.EndOffset())
	return s.removing(i, end, func() error { return l.TruncateTo(end) })
}

// startOver empties a log. A later start at the same offset gives the same segment new bytes.
func (s *journalStory) startOver(i int) error {
	l := &s.logs[i]
	start := l.StartOffset()
	l.cleanedTo = 0
	return s.removing(i, 0, func() error { return l.TruncateFullyAndStartAt(start) })
}

// replace removes a log, and creates a new one in its place.
func (s *journalStory) replace(i int) error {
	l := &s.logs[i]
	l.start, l.cleanedTo = 0, 0
	return s.removing(i, 0, func() error {
		if err := l.Close(); err != nil {
			return err
		}
		if err := s.fsys.RemoveAll(l.Dir()); err != nil {
			return err
		}
		return s.openLog(i)
	})
}

// deleteRecords moves the start of a log to its last durable record, and deletes the segments before that.
func (s *journalStory) deleteRecords(i int) error {
	l := &s.logs[i]
	l.start = max(l.StartOffset(), l.DurableOffset()-1)
	if err := l.SetStartOffset(l.start); err != nil {
		return err
	}
	_, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1, UpTo: l.start}, clock)
	return err
}

func (s *journalStory) compact(i int) error {
	l := &s.logs[i]
	p := policy(l.Log)
	p.UpTo = l.DurableOffset()
	l.cleanedTo = max(l.cleanedTo, p.UpTo)
	seen := map[byte]bool{}
	for offset := p.UpTo - 1; l.values[offset] != ""; offset-- {
		key := l.values[offset][0]
		l.compacted[offset], seen[key] = l.compacted[offset] || seen[key], true
	}
	_, err := l.Clean(p)
	return err
}

func (s *journalStory) restart(bulk bool) error {
	logs := []*partlog.Log{s.logs[0].Log, s.logs[1].Log, s.logs[2].Log}
	if bulk {
		partlog.PrepareClose(logs, 1)
	}
	if err := errors.Join(logs[0].Close(), logs[1].Close(), logs[2].Close()); err != nil {
		return err
	}
	s.noteDurable()
	if err := s.journal.Close(); err != nil {
		return err
	}
	return s.start()
}

// step runs one word of a script. A digit in it selects the log.
func (s *journalStory) step(word string) (err error) {
	name, i := strings.TrimRight(word, "012"), int(word[len(word)-1]-'0')
	if name == "create" && s.journal.Ready() {
		return nil
	}
	return map[string]func() error{
		"create":     func() error { return s.journal.Create(context.Background(), tinyJournal) },
		"a":          func() error { return s.append(i, 300) },
		"large":      func() error { return s.append(i, 2000) },
		"commit":     func() error { return s.commit(nil) },
		"race":       func() error { return s.commit(func() error { return errors.Join(s.truncate(i, 1), s.append(i, 300)) }) },
		"checkpoint": func() error { _, err := s.journal.Checkpoint(); return err },
		"flush":      func() error { return s.logs[i].Flush() },
		"truncate":   func() error { return s.truncate(i, 2) },
		"startover":  func() error { return s.startOver(i) },
		"replace":    func() error { return s.replace(i) },
		"delete":     func() error { return s.deleteRecords(i) },
		"compact":    func() error { return s.compact(i) },
		"restart":    func() error { return s.restart(false) },
		"bulk":       func() error { return s.restart(true) },
	}[name]()
}

func (s *journalStory) run(script string) error {
	for n, word := range strings.Fields(script) {
		err := s.step(word)
		if s.noteDurable(); err != nil {
			return fmt.Errorf("step %d (%s): %w", n, word, err)
		}
	}
	return nil
}

// fixedScript has each operation of J1 to J6 on a log that has entries.
const fixedScript = `a0 commit create a0 a1 a2 commit  a0 a1 a2 commit  a0 a1 commit  truncate0 a0 commit a0 commit
	a1 flush1 a1 commit  a2 commit a2 commit a0 a2 commit  checkpoint a0 a2 commit  a1 a1 commit a1 commit
	checkpoint checkpoint  replace2 a2 commit a2 a2 a2 a2 commit a2 a2 commit compact2 a2 commit a2 commit
	checkpoint checkpoint  replace0 a0 commit a0 a0 a0 a0 commit a0 a0 a0 commit delete0  checkpoint
	a0 commit a0 large2 race0 commit  a1 commit replace1 a1 commit a1 commit  checkpoint startover1 a1 commit a1 commit
	restart a0 a1 commit a0 a1 commit bulk a0 commit a0 commit`

func randomScript(rnd *rand.Rand, steps int) string {
	words := strings.Fields(strings.Repeat("a# a# a# commit commit ", 5) +
		"large# race# checkpoint checkpoint flush# truncate# truncate# startover# replace# delete# compact# compact# restart bulk")
	script := "create"
	for range steps {
		script += " " + strings.ReplaceAll(words[rnd.IntN(len(words))], "#", fmt.Sprint(rnd.IntN(3)))
	}
	return script
}

// after starts on the disk that a crash has left, and compares the logs with the model. It returns a story that
// continues from there.
func (s *journalStory) after(fsys *partlogtest.CrashFS, when string) *journalStory {
	next := newJournalStory(s.t, fsys)
	next.written = s.written
	if err := next.start(); err != nil {
		s.t.Fatalf("%s: start: %v", when, err)
	}
	for i := range s.logs {
		was, now := &s.logs[i], &next.logs[i]
		for _, batch := range readAll(s.t, now.Log) {
			err := recordbatch.Iterate(batch, everything, func(r recordbatch.Record) bool {
				now.values[r.Offset] = string(r.Value)
				return true
			})
			if err != nil {
				s.t.Fatal(err)
			}
		}
		if err := was.allows(now.values); err != nil {
			s.t.Fatalf("I34: %s: log %d %v; it was %s", when, i, err, now.Recovered())
		}
		now.start, now.cleanedTo, now.durable = max(was.start,
			now.StartOffset()), min(was.cleanedTo, now.EndOffset()), was.durable
		for offset := now.start; offset < now.EndOffset(); offset++ {
			if now.values[offset] == "" {
				now.values[offset], now.compacted[offset] = "compacted", true
			}
		}
	}
	return next
}

func (l *modelLog) allows(got map[int64]string) error {
	for offset, value := range got {
		if value != l.values[offset] && value != l.during[offset] {
			return fmt.Errorf("has the removed record %.8s at offset %d", value, offset)
		}
	}
	for offset := l.start; offset < l.durable; offset++ {
		if got[offset] == "" && l.values[offset] != "" && !l.compacted[offset] {
			return fmt.Errorf("lacks the durable record %.8s at offset %d", l.values[offset], offset)
		}
	}
	return nil
}

// tellOn runs a script from an empty disk.
func tellOn(t testing.TB, fsys *partlogtest.CrashFS, script string) (*journalStory, error) {
	s := newJournalStory(t, fsys)
	if err := s.start(); err != nil {
		return s, err
	}
	return s, s.run(script)
}

// forEachScript runs test with the fixed script and the random ones, and the number of their disk operations.
func forEachScript(t *testing.T, test func(t *testing.T, script string, ops int)) {
	scripts := map[string]string{"fixed": fixedScript}
	for seed := range uint64(*journalSeeds) {
		scripts[fmt.Sprint("seed ", seed)] = randomScript(rand.New(rand.NewPCG(seed, 0)), 80)
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			whole := newDisk()
			if _, err := tellOn(t, whole, script); err != nil {
				t.Fatal(err)
			}
			test(t, script, whole.Ops())
		})
	}
}

// The power fails or the process dies before each disk operation. Then the same happens during the next start, and once
// more after new records.
func TestJournalSurvivesACrashAtEveryWrite(t *testing.T) {
	t.Parallel()
	forEachScript(t, func(t *testing.T, script string, ops int) {
		for cut := range ops {
			fsys, rnd := newDisk(), rand.New(rand.NewPCG(uint64(cut), 1))
			fsys.CutAfter(cut)
			s, err := tellOn(t, fsys, script)
			wantError(t, err, partlogtest.ErrPowerCut)
			when := fmt.Sprintf("before change %d in %v", cut, err)
			s.after(fsys.PowerCut(), when)
			for _, disk := range []*partlogtest.CrashFS{fsys.TornPowerCut(rnd), fsys.ScatteredPowerCut(rnd), fsys.Kill()} {
				s.crashAgain(disk, rnd, when)
			}
		}
	})
}

func (s *journalStory) crashAgain(disk *partlogtest.CrashFS, rnd *rand.Rand, when string) {
	disk.CutAfter(rnd.IntN(30))
	if err := newJournalStory(s.t, disk).start(); err != nil {
		wantError(s.t, err, partlogtest.ErrPowerCut)
	}
	if rnd.IntN(2) == 0 {
		disk = disk.TornPowerCut(rnd)
	} else {
		disk = disk.Kill()
	}
	s = s.after(disk, when+", and during the next start")
	script := randomScript(rnd, 8)
	if err := s.run(script); err != nil {
		s.t.Fatalf("%s: %s: %v", when, script, err)
	}
	s.after(disk.ScatteredPowerCut(rnd), when+", and after "+script)
}

// Each disk operation fails once. The caller must get an error, or the records must be safe all the same.
func TestJournalSurvivesAFaultAtEveryWrite(t *testing.T) {
	t.Parallel()
	forEachScript(t, func(t *testing.T, script string, ops int) {
		for n := range ops {
			for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
				fsys, count := newDisk(), 0
				fsys.Hook(func(partlogtest.Op) error {
					if count++; count == n+1 {
						return fault
					}
					return nil
				})
				s, err := tellOn(t, fsys, script)
				if err != nil {
					wantError(t, err, fault)
				}
				s.after(fsys.PowerCut(), fmt.Sprintf("change %d failed with %v (%v)", n, fault, err))
			}
		}
	})
}
