package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// crashingEngine simulates a power cut after a number of writes.
type crashingEngine struct {
	*raft.InmemStore
	left int
}

var errPower = errors.New("power is gone")

func (e *crashingEngine) spend() error {
	if e.left == 0 {
		return errPower
	}
	e.left--
	return nil
}

func (e *crashingEngine) Set(k, v []byte) error {
	if err := e.spend(); err != nil {
		return err
	}
	return e.InmemStore.Set(k, v)
}

func (e *crashingEngine) SetUint64(k []byte, v uint64) error {
	if err := e.spend(); err != nil {
		return err
	}
	return e.InmemStore.SetUint64(k, v)
}

func (e *crashingEngine) Close() error { return nil }

func noFatal(error) {}

// castVote makes the same three writes as hashicorp/raft. It starts a goroutine for them, because a failing SetUint64
// ends the calling goroutine.
func castVote(g *Store, term uint64, candidate string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if g.SetUint64(keyCurrentTerm, term) != nil || g.SetUint64(keyLastVoteTerm, term) != nil {
			return
		}
		g.Set(keyLastVoteCand, []byte(candidate)) //nolint:errcheck // a crash is what is tested
	}()
	<-done
}

// No crash between two writes may leave a vote with the new term and the old candidate.
func TestVoteIsAtomic(t *testing.T) {
	votes := []string{1: "a", 2: "b", 3: "a", 4: "c"}
	for left := range 12 {
		disk := raft.NewInmemStore()
		g := newStore(&crashingEngine{InmemStore: disk, left: left}, noFatal)
		for term := 1; term < len(votes); term++ {
			castVote(g, uint64(term), votes[term])
		}
		again := newStore(&crashingEngine{InmemStore: disk}, noFatal)
		term, err := again.GetUint64(keyLastVoteTerm)
		candidate, err2 := again.Get(keyLastVoteCand)
		if fmt.Sprint(err) != fmt.Sprint(err2) {
			t.Fatalf("after %d writes: term %v, candidate %v", left, err, err2)
		}
		if err != nil {
			if err.Error() != "not found" {
				t.Errorf("a missing key returns %q; hashicorp/raft requires \"not found\"", err)
			}
			continue
		}
		if votes[term] != string(candidate) {
			t.Errorf("after %d writes: term %d has candidate %q, want %q", left, term, candidate, votes[term])
		}
	}
}

// Until the candidate is set, both keys return the previous vote.
func TestHeldTermIsNotAVote(t *testing.T) {
	g := newStore(&crashingEngine{InmemStore: raft.NewInmemStore(), left: 100}, noFatal)
	castVote(g, 3, "a")
	if err := g.SetUint64(keyLastVoteTerm, 4); err != nil {
		t.Fatal(err)
	}
	if term, err := g.GetUint64(keyLastVoteTerm); term != 3 || err != nil {
		t.Errorf("term %d, %v", term, err)
	}
	if candidate, err := g.Get(keyLastVoteCand); string(candidate) != "a" || err != nil {
		t.Errorf("candidate %q, %v", candidate, err)
	}
	if err := newStore(&crashingEngine{InmemStore: raft.NewInmemStore(), left: 100}, noFatal).Set(keyLastVoteCand,
		[]byte("x")); err == nil {
		t.Error("a candidate without a term was written")
	}
}

func TestFirstFailedWriteIsTheLast(t *testing.T) {
	var fatal []error
	e := &crashingEngine{InmemStore: raft.NewInmemStore()}
	g := newStore(e, func(err error) { fatal = append(fatal, err) })
	if err := g.Set([]byte("k"), []byte("v")); !errors.Is(err, errPower) {
		t.Fatalf("%v", err)
	}
	e.left = 100 // the disk seems to work again
	if err := g.StoreLogs([]*raft.Log{{Index: 1}}); !errors.Is(err, errPower) {
		t.Errorf("a write after a failed one: %v", err)
	}
	if last, _ := e.LastIndex(); last != 0 {
		t.Error("it reached the disk")
	}
	if len(fatal) != 1 {
		t.Errorf("the process was ended %d times", len(fatal))
	}
}

func TestStoresKeepTheirContract(t *testing.T) {
	dir := t.TempDir()
	pin := Pin{UUID: fsm.UUID{1}, Format: Format}
	if err := makeStore(dir, pin); err != nil {
		t.Fatal(err)
	}
	e, err := openEngine(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	g := newStore(e, func(err error) { t.Error(err) })
	for _, key := range [][]byte{keyLastVoteCand, []byte("never written")} {
		if _, err := g.Get(key); err == nil || err.Error() != "not found" {
			t.Errorf("%s: %v", key, err)
		}
	}
	if _, err := g.GetUint64(keyLastVoteTerm); err == nil || err.Error() != "not found" {
		t.Errorf("vote term: %v", err)
	}
	if term, err := g.GetUint64(keyCurrentTerm); term != genesisTerm || err != nil {
		t.Errorf("current term %d, %v", term, err)
	}
	castVote(g, 9, "candidate")
	if c, err := g.Get(keyLastVoteCand); !bytes.Equal(c, []byte("candidate")) || err != nil {
		t.Errorf("candidate %q, %v", c, err)
	}
	if err := pin.check(e, "x"); err != nil {
		t.Error(err)
	}
}

func TestPinFindsAnotherStore(t *testing.T) {
	dir := t.TempDir()
	pin := Pin{UUID: fsm.UUID{1}, Format: Format}
	if err := makeStore(dir, pin); err != nil {
		t.Fatal(err)
	}
	e, err := openEngine(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	refused := func(name string, err error) {
		t.Helper()
		var stop *exit.Error
		if !errors.As(err, &stop) || stop.Code != exit.CodeRefused || stop.Fix == "" {
			t.Errorf("%s: %v, want exit code 78 with a fix", name, err)
		}
	}
	refused("another uuid", Pin{UUID: fsm.UUID{2}}.check(e, "x"))
	if err := e.Set(pinKey, append([]byte{Format + 1}, pin.UUID[:]...)); err != nil {
		t.Fatal(err)
	}
	refused("a newer format", pin.check(e, "x"))
	_, err = openEngine(filepath.Join(dir, "elsewhere"), false)
	refused("a missing store", err)
}

func TestLogSizeCountsAndForgets(t *testing.T) {
	s := &logSize{}
	const entries, size = 20_000, 1000
	for i := uint64(1); i <= entries; i++ {
		s.append([]*raft.Log{{Index: i, Data: make([]byte, size-entryOverheadBytes)}})
	}
	near := func(name string, got, want uint64) {
		t.Helper()
		if got < want || got > want+markBytes+size {
			t.Errorf("%s: %d, want %d and at most a piece more", name, got, want)
		}
	}
	near("all", s.since(0), entries*size)
	near("half", s.since(entries/2), entries/2*size)
	if got := s.since(entries); got != 0 {
		t.Errorf("nothing: %d", got)
	}
	if n := s.trailing(5_000_000); n > 5000 || n < 5000-2*markBytes/size {
		t.Errorf("%d entries in 5 MB", n)
	}
	s.deleteRange(1, 15_000)
	near("the rest", s.since(15_000), 5000*size)
	s.deleteRange(18_001, entries)
	if got := s.since(15_000); got > 3000*size+2*markBytes {
		t.Errorf("after the suffix went: %d", got)
	}
	s.append([]*raft.Log{{Index: 18_001, Data: make([]byte, 10)}})
	if len(s.marks) > 40 {
		t.Errorf("%d marks", len(s.marks))
	}
}

func TestSlowWritesExpire(t *testing.T) {
	var p writeLatency
	start := time.Now()
	at := func(d time.Duration) time.Time { return start.Add(d) }
	p.record(time.Second, at(0))
	p.record(time.Millisecond, at(latencyWindow/2))
	p.record(2*time.Millisecond, at(latencyWindow+time.Second))
	if got := p.slowest(at(latencyWindow + 2*time.Second)); got != time.Second {
		t.Errorf("%s: forgotten too early", got)
	}
	if got := p.slowest(at(2*latencyWindow + 2*time.Second)); got != 2*time.Millisecond {
		t.Errorf("%s, want the slowest of the last span", got)
	}
	if got := p.slowest(at(9 * latencyWindow)); got != 0 {
		t.Errorf("%s after a silence", got)
	}
}

func TestOldestOperation(t *testing.T) {
	var ops operations
	first, second := ops.begin("a"), ops.begin("b")
	if id, op := ops.oldest(); id != 1 || op.What != "a" {
		t.Errorf("%d %q", id, op.What)
	}
	first()
	if id, op := ops.oldest(); id != 2 || op.What != "b" {
		t.Errorf("%d %q", id, op.What)
	}
	second()
	if id, _ := ops.oldest(); id != 0 || len(ops.running) != 0 {
		t.Errorf("%d, %d run", id, len(ops.running))
	}
}

// deletions records each DeleteRange call.
type deletions struct {
	*crashingEngine
	ranges [][2]uint64
}

func (d *deletions) DeleteRange(first, last uint64) error {
	d.ranges = append(d.ranges, [2]uint64{first, last})
	return d.InmemStore.DeleteRange(first, last)
}

// A prefix is deleted in batches. A suffix or the whole log is deleted in one write.
func TestCompactionDoesNotHoldUpAppends(t *testing.T) {
	const entries = 3 * deleteMax
	cases := map[string]struct {
		first, last uint64
		want        [][2]uint64
	}{
		"a short head": {1, 10, [][2]uint64{{1, 10}}},
		"a long head": {
			1, 2*deleteMax + 1, [][2]uint64{{1, deleteMax}, {deleteMax + 1, 2 * deleteMax}, {2*deleteMax + 1, 2*deleteMax + 1}},
		},
		"whole pieces": {1, 2 * deleteMax, [][2]uint64{{1, deleteMax}, {deleteMax + 1, 2 * deleteMax}}},
		"the tail":     {5, entries, [][2]uint64{{5, entries}}},
		"all of it":    {1, entries, [][2]uint64{{1, entries}}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			d := &deletions{crashingEngine: &crashingEngine{InmemStore: raft.NewInmemStore(), left: 100}}
			g := newStore(d, func(err error) { t.Error(err) })
			var logs []*raft.Log
			for i := range uint64(entries) {
				logs = append(logs, &raft.Log{Index: i + 1})
			}
			if err := g.StoreLogs(logs); err != nil {
				t.Fatal(err)
			}
			if err := g.DeleteRange(c.first, c.last); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(d.ranges, c.want) {
				t.Errorf("%v, want %v", d.ranges, c.want)
			}
		})
	}
}
