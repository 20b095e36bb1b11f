package migrate

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// keysMax bounds the keys of one partition that are in memory, at about 50 bytes each. More keys need more passes.
const keysMax = 2 << 20

// The values of [Verified.Difference].
const (
	Changed    = "the records differ"
	OnlyHere   = "only this cluster has the record"
	OnlyThere  = "only the source has the record"
	NotDeleted = "the key is deleted on the source, but not here"
)

// Verified is the result of [Mirror.Verify] for one partition.
type Verified struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// From and To are the first offset that both sides have, and the one after the last.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Equal counts the equal records.
	Equal int64 `json:"equal_records"`
	// NotCompared counts the source's offsets outside of that range: not copied yet, undecided, or deleted here.
	NotCompared int64 `json:"offsets_not_compared"`
	// Difference is empty, or the first one, which is at Offset.
	Difference string `json:"difference,omitempty"`
	Offset     *int64 `json:"offset,omitempty"`
}

// Verify reads the topics that match the patterns on both sides, and compares their committed records. Unless since is
// zero, it skips older records of topics that are not compacted. progress is called concurrently.
func (m *Mirror) Verify(
	ctx context.Context, patterns []string, since time.Time, progress func(done, total int),
) ([]Verified, error) {
	topics, uncopied, err := m.selectTopics(ctx, patterns)
	if len(uncopied) > 0 {
		m.warn("these topics are not compared, because the mirror has not copied them: %s", human.List(uncopied))
	}
	if err != nil || len(topics) == 0 {
		return []Verified{}, err
	}
	pairs, err := m.comparable(ctx, topics)
	var starts kadm.ListedOffsets
	if !since.IsZero() && err == nil {
		starts, err = m.Source.Admin.ListOffsetsAfterMilli(ctx, since.UnixMilli(), topics...)
	}
	if err != nil {
		return nil, err
	}
	for _, p := range pairs {
		if p.number == 0 && p.replaced() {
			m.warn("the source has deleted the topic %s that was copied", p.record.Topic)
		}
	}
	var done atomic.Int32
	return eachLog(ctx, pairs, func(ctx context.Context, p *pair) (*Verified, error) {
		defer func() { progress(int(done.Add(1)), len(pairs)) }()
		from := int64(0)
		if start, ok := starts.Lookup(p.record.Topic, p.number); ok && start.Err == nil && !p.compacted {
			from = start.Offset
		}
		v, err := p.verify(ctx, from)
		for tries := 0; tries < 3 && errors.Is(err, kerr.OffsetOutOfRange); tries++ { // retention has moved a start
			if err = p.refresh(ctx); err == nil {
				v, err = p.verify(ctx, from)
			}
		}
		return &v, err
	})
}

// sides returns readers for a whole log, first that of this cluster.
func (p *pair) sides() (here, there committed.Side) {
	return p.m.here.side(p.here, scanBytes), p.m.Source.side(p.there, scanBytes)
}

// refresh reads the offsets again.
func (p *pair) refresh(ctx context.Context) error {
	return cmp.Or(p.m.here.refresh(ctx, &p.here), p.m.Source.refresh(ctx, &p.there))
}

func (p *pair) verify(ctx context.Context, from int64) (v Verified, err error) {
	here, there, promoted := p.here, p.there, p.record.Promoted
	from, end, high := max(from, there.Start), there.Stable, there.High
	if promoted { // the source may end with markers where this cluster has its own records
		last, _, err := p.m.Source.lastRecord(ctx, there, 0)
		if end, high = last+1, last+1; err != nil {
			return v, err
		}
	}
	o := committed.Options{From: max(from, here.Start), PlainBytesMax: batchBytesMax}
	o.To = max(min(here.Stable, end), o.From)
	v = Verified{Topic: p.record.Topic, Partition: p.number, From: o.From, To: o.To}
	v.NotCompared = max(high-from-(o.To-o.From), 0)
	ours, theirs := p.sides()
	r, err := committed.Compare(ctx, ours, theirs, o)
	v.Equal, v.Difference = r.Equal, []string{"", Changed, OnlyHere, OnlyThere}[r.Difference]
	if err == nil && p.compacted && r.Difference > committed.Changed { // each side compacts at its own pace
		rest := o
		rest.From, rest.Compacted = r.Offset, true
		r, err = committed.Compare(ctx, ours, theirs, rest)
		if v.Equal, v.Difference = v.Equal+r.Equal, Changed; r.Difference == committed.None && err == nil {
			r.Offset, v.Difference, err = p.compareKeys(ctx, o, keysMax)
		}
	}
	switch {
	case v.Difference != "":
		v.Offset = &r.Offset
	case promoted && end > o.To:
		v.Difference, v.Offset = OnlyThere, new(end-1)
	case !promoted && here.Stable > there.End:
		v.Difference, v.Offset = OnlyHere, &there.End
	}
	return v, err
}

// keySet has, for the keys whose hash is between low and high, the offset of the last value on each side. An offset of
// -1 means no record or a tombstone, because a side may have removed that. Equal offsets mean equal records, which the
// caller has checked.
type keySet struct {
	low, high uint64
	limit     int
	last      map[uint64][2]int64
}

// keySeed differs in each process, so that a source cannot prepare two keys with the same hash.
var keySeed = maphash.MakeSeed()

// add halves the range of hashes when there are too many keys. The next pass takes the rest.
func (s *keySet) add(side int, r recordbatch.Record) {
	hash := maphash.Bytes(keySeed, r.Key)
	if hash < s.low || hash > s.high || r.Key == nil { // compaction drops records without a key
		return
	}
	offsets, seen := s.last[hash]
	if !seen {
		offsets = [2]int64{-1, -1}
	}
	if offsets[side] = r.Offset; r.Value == nil {
		offsets[side] = -1
	}
	if s.last[hash] = offsets; len(s.last) > s.limit {
		s.high = s.low + (s.high-s.low)/2
		maps.DeleteFunc(s.last, func(hash uint64, _ [2]int64) bool { return hash > s.high })
	}
}

// compareKeys returns the first record that is the last value of its key on only one side.
func (p *pair) compareKeys(
	ctx context.Context, o committed.Options, limit int,
) (first int64, difference string, _ error) {
	for s := (keySet{limit: limit}); ; s.low = s.high + 1 {
		s.high, s.last = math.MaxUint64, map[uint64][2]int64{}
		if err := p.differingKeys(ctx, o, &s); err != nil {
			return 0, "", err
		}
		for _, offsets := range s.last {
			at, kind := offsets[1], OnlyThere
			switch {
			case offsets[0] < 0 && p.record.Promoted && p.here.End > o.To:
				continue // a tombstone that was produced here may be gone already
			case offsets[1] < 0:
				at, kind = offsets[0], NotDeleted
			case offsets[0] > offsets[1]:
				at, kind = offsets[0], OnlyHere
			}
			if difference == "" || at < first {
				first, difference = at, kind
			}
		}
		if s.high == math.MaxUint64 {
			return first, difference, nil
		}
	}
}

// differingKeys fills s with the keys whose last values differ. It leaves out those with a record after o.To, because
// that lets a side remove the earlier ones. It reads the end of each side last, since compaction goes on meanwhile.
func (p *pair) differingKeys(ctx context.Context, o committed.Options, s *keySet) error {
	here, there := p.sides()
	for i, side := range []committed.Side{here, there} {
		if err := committed.Records(ctx, side, o, func(r recordbatch.Record) { s.add(i, r) }); err != nil {
			return err
		}
	}
	maps.DeleteFunc(s.last, func(_ uint64, offsets [2]int64) bool { return offsets[0] == offsets[1] })
	if len(s.last) == 0 {
		return nil
	} else if err := p.refresh(ctx); err != nil {
		return err
	}
	forget := func(side committed.Side, end int64) error {
		return committed.Records(ctx, side, committed.Options{From: o.To, To: end, PlainBytesMax: batchBytesMax},
			func(r recordbatch.Record) { delete(s.last, maphash.Bytes(keySeed, r.Key)) })
	}
	here, there = p.sides()
	return cmp.Or(forget(here, p.here.Stable), forget(there, p.there.Stable))
}
