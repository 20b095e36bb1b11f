package transactions

import (
	"slices"
	"testing"

	"github.com/skiffmq/skiff/test/harness/records"
)

var (
	plain0     = Partition{Plain, 0}
	compacted0 = Partition{Compacted, 0}
	copy0      = Partition{Copy, 0}
)

func id(n uint64) records.ID { return records.ID{Producer: 1, Sequence: n} }

// sample is a correct history with its parts by name.
type sample struct {
	History
	live, final *View
}

// newSample returns five transactions: committed, aborted, unknown but committed, unknown but aborted, and committed.
// Transaction n has written the values 10n and 10n+1 to the plain topic, and 10n+2 to the compacted one, each at the
// offset of that number. All use one key, and commit an offset.
func newSample() *sample {
	s := &sample{
		live: &View{Name: "live", Spans: map[Partition]Span{plain0: {0, 42, 42}, compacted0: {0, 43, 43}}},
		final: &View{Name: "final", Final: true, Spans: map[Partition]Span{
			plain0: {0, 50, 50}, compacted0: {0, 50, 50}, copy0: {0, 50, 50},
		}},
	}
	s.Views = []*View{s.live, s.final}
	for n, outcome := range []Outcome{Committed, Aborted, Unknown, Unknown, Committed} {
		t := &Transaction{Writer: 1, Number: int64(n), Outcome: outcome, HasOffset: true, CommitCalled: int64(n)}
		for i, p := range []Partition{plain0, plain0, compacted0} {
			t.Writes = append(t.Writes, Write{ID: id(uint64(10*n + i)), Place: Place{p, int64(10*n + i)}, Key: "k"})
		}
		s.Transactions = append(s.Transactions, t)
		s.Positions = append(s.Positions, Position{Writer: 1, After: int64(n), Offset: int64(n - n%2)})
	}
	add(s.live, plain0, 0, 1, 20, 21, 40, 41)
	add(s.live, compacted0, 2, 42)
	add(s.final, plain0, 0, 1, 20, 21, 40, 41)
	add(s.final, compacted0, 42)
	add(s.final, copy0, 0, 1, 20, 21, 40, 41)
	return s
}

// add inserts values into a view, at the offsets of their numbers.
func add(v *View, p Partition, values ...int64) {
	for _, n := range values {
		insert(v, Read{ID: id(uint64(n)), Place: Place{p, n}, At: 100})
	}
}

func insert(v *View, r Read) {
	v.Reads = append(v.Reads, r)
	slices.SortStableFunc(v.Reads, func(a, b Read) int { return int(a.Offset - b.Offset) })
}

func remove(v *View, p Partition, offsets ...int64) {
	v.Reads = slices.DeleteFunc(v.Reads, func(r Read) bool { return r.Partition == p && slices.Contains(offsets, r.Offset) })
}

// lose removes values of the plain topic from the final read and from the copy.
func (s *sample) lose(offsets ...int64) {
	remove(s.final, plain0, offsets...)
	remove(s.final, copy0, offsets...)
}

func TestCheckFindsEachAnomalyAndNoOther(t *testing.T) {
	type kinds = []records.Kind
	for name, c := range map[string]struct {
		change func(s *sample)
		want   kinds
	}{
		"a correct history":             {func(*sample) {}, nil},
		"a reader starts in the middle": {func(s *sample) { remove(s.live, plain0, 0, 1, 20); s.live.Spans[plain0] = Span{21, 42, 0} }, nil},
		"a write was not acknowledged":  {func(s *sample) { s.Transactions[1].Writes[0].Offset = noOffset }, nil},
		"a transaction has no offset":   {func(s *sample) { s.Transactions[4].HasOffset, s.Positions[4].Offset = false, 2 }, nil},

		"an aborted transaction is read":         {func(s *sample) { add(s.live, plain0, 10, 11) }, kinds{AbortedRead}},
		"half of an aborted transaction is read": {func(s *sample) { add(s.live, plain0, 10) }, kinds{AbortedRead, Torn}},
		"an aborted offset is fetched":           {func(s *sample) { s.Positions[1].Offset = 1 }, kinds{AbortedRead}},

		"a committed transaction is missing": {func(s *sample) {
			s.lose(0, 1)
			s.Views = []*View{s.final}
		}, kinds{LostWrite}},
		"half of a committed transaction is missing": {func(s *sample) { s.lose(1) }, kinds{LostWrite, Torn}},
		"a log has lost its end":                     {func(s *sample) { s.lose(41); s.final.Spans[plain0] = Span{0, 41, 41} }, kinds{LostWrite, Torn}},
		"compaction removes the last value of a key": {func(s *sample) { remove(s.final, compacted0, 42) }, kinds{LostWrite, Torn}},
		"an aborted value replaces a committed one": {func(s *sample) {
			s.Transactions[0].Writes[2].Key, s.Transactions[1].Writes[2].Key = "other", "other"
		}, kinds{LostWrite, Torn}},
		"a committed offset is missing": {func(s *sample) { s.Positions[0].Offset = noOffset }, kinds{LostWrite}},

		"half of an unknown transaction is missing":  {func(s *sample) { s.lose(21) }, kinds{Torn}},
		"an unknown transaction lacks its offset":    {func(s *sample) { s.Positions[2].Offset = 0 }, kinds{Torn}},
		"an unknown transaction has only its offset": {func(s *sample) { s.Positions[3].Offset = 3 }, kinds{Torn}},

		"a value is read before its commit": {func(s *sample) { s.Transactions[2].CommitCalled = 101 }, kinds{EarlyRead}},
		"a value has two offsets":           {func(s *sample) { insert(s.live, Read{id(1), Place{plain0, 5}, 100}) }, kinds{Duplicate}},
		"an offset has two values":          {func(s *sample) { s.Transactions[1].Writes[0].Offset = 1 }, kinds{InconsistentOffset}},
		"a reader skips a value":            {func(s *sample) { remove(s.live, plain0, 20) }, kinds{SkippedRead}},
		"a reader repeats a value":          {func(s *sample) { add(s.live, plain0, 20) }, kinds{RepeatedRead}},
		"a value is corrupt":                {func(s *sample) { insert(s.live, Read{Place: Place{plain0, 5}}) }, kinds{records.Changed}},
		"an offset is from the future":      {func(s *sample) { s.Positions[0].Offset = 2 }, kinds{records.Changed}},

		"the copy lacks a value":     {func(s *sample) { remove(s.final, copy0, 20) }, kinds{NotExactlyOnce}},
		"the copy lacks its end":     {func(s *sample) { remove(s.final, copy0, 41) }, kinds{NotExactlyOnce}},
		"the copy has a value twice": {func(s *sample) { insert(s.final, Read{id(41), Place{copy0, 45}, 100}) }, kinds{NotExactlyOnce}},
		"a transaction never ends":   {func(s *sample) { s.lose(40, 41); s.final.Spans[plain0] = Span{0, 30, 50} }, kinds{StuckReader}},
		"a live reader does not go on": {func(s *sample) {
			remove(s.live, plain0, 40, 41)
			s.live.Spans[plain0] = Span{0, 22, 42}
		}, kinds{StuckReader}},
	} {
		s := newSample()
		c.change(s)
		violations := Check(&s.History)
		var got kinds
		for _, v := range violations {
			got = append(got, v.Kind)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: found %v, want %q", name, violations, c.want)
		}
	}
}
