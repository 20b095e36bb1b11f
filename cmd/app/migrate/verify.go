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
	// Difference is empty, or the first one, which is at Offset.
	Difference string `json:"difference,omitempty"`
	Offset     *int64 `json:"offset,omitempty"`
}

// Verify reads the topics that match the patterns on both sides, and compares their committed records. Unless since is
// zero, it skips older records of topics that are not compacted. progress is called concurrently.
func (m *Mirror) Verify(
	ctx context.Context, patterns []string, since time.Time, progress func(done, total int),
) ([]Verified, error) {
	topics, err := m.selectTopics(patterns, nil)
	if err != nil || len(topics) == 0 {
		return []Verified{}, err
	}
	p, err := m.describe(ctx, topics)
	if err != nil {
		return nil, err
	}
	compacted, err := m.compacted(ctx, p)
	var starts kadm.ListedOffsets
	if !since.IsZero() && err == nil {
		starts, err = m.Source.Admin.ListOffsetsAfterMilli(ctx, since.UnixMilli(), topics...)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range topics {
		if p.there[name] == nil {
			m.Warnings = append(m.Warnings, "topic "+name+" is not compared, because the source has deleted it")
		}
	}
	var done atomic.Int32
	all := flatten(p.there)
	return eachLog(ctx, all, func(ctx context.Context, there Log) (*Verified, error) {
		defer func() { progress(int(done.Add(1)), len(all)) }()
		here, _ := p.copyOf(there)
		c := comparison{
			logs: [2]*Logs{m.here, m.Source.Logs}, of: [2]Log{here, there},
			promoted: !m.Image.IsMirrored(there.Topic), compacted: compacted[there.Topic],
		}
		if start, ok := starts.Lookup(there.Topic, there.Number); ok && start.Err == nil && !c.compacted {
			c.since = start.Offset
		}
		v, err := c.run(ctx)
		for tries := 0; tries < 3 && errors.Is(err, kerr.OffsetOutOfRange); tries++ { // retention has moved a start
			if err = cmp.Or(c.refresh(ctx, 0), c.refresh(ctx, 1)); err == nil {
				v, err = c.run(ctx)
			}
		}
		return &v, err
	})
}

// comparison is one partition on both sides. Index 0 is this cluster.
type comparison struct {
	logs                [2]*Logs
	of                  [2]Log
	promoted, compacted bool
	since               int64
}

func (c *comparison) side(i int) committed.Side { return c.logs[i].side(c.of[i], scanBytes) }

// refresh reads the offsets of a side again.
func (c *comparison) refresh(ctx context.Context, i int) error {
	g := c.of[i]
	if g.Topic == "" { // the partition does not exist here
		return nil
	}
	logs, err := c.logs[i].Describe(ctx, []string{g.Topic})
	if int(g.Number) < len(logs[g.Topic]) {
		c.of[i] = logs[g.Topic][g.Number]
	}
	return err
}

func (c *comparison) run(ctx context.Context) (v Verified, err error) {
	here, there := c.of[0], c.of[1]
	end := there.Stable
	if c.promoted { // the source may end with markers where this cluster has its own records
		last, _, err := c.logs[1].lastRecord(ctx, there, 0)
		if end = last + 1; err != nil {
			return v, err
		}
	}
	o := committed.Options{From: max(c.since, here.Start, there.Start), PlainBytesMax: batchBytesMax}
	o.To = max(min(here.Stable, end), o.From)
	v = Verified{Topic: there.Topic, Partition: there.Number, From: o.From, To: o.To}
	r, err := committed.Compare(ctx, c.side(0), c.side(1), o)
	v.Equal, v.Difference = r.Equal, []string{"", Changed, OnlyHere, OnlyThere}[r.Difference]
	if err == nil && c.compacted && r.Difference > committed.Changed { // each side compacts at its own pace
		rest := o
		rest.From, rest.Compacted = r.Offset, true
		r, err = committed.Compare(ctx, c.side(0), c.side(1), rest)
		if v.Equal, v.Difference = v.Equal+r.Equal, Changed; r.Difference == committed.None && err == nil {
			r.Offset, v.Difference, err = c.compareKeys(ctx, o, keysMax)
		}
	}
	switch {
	case v.Difference != "":
		v.Offset = &r.Offset
	case c.promoted && end > o.To:
		v.Difference, v.Offset = OnlyThere, new(end-1)
	case !c.promoted && here.Stable > there.End:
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
func (c *comparison) compareKeys(
	ctx context.Context, o committed.Options, limit int,
) (first int64, difference string, _ error) {
	for s := (keySet{limit: limit}); ; s.low = s.high + 1 {
		s.high, s.last = math.MaxUint64, map[uint64][2]int64{}
		if err := c.differingKeys(ctx, o, &s); err != nil {
			return 0, "", err
		}
		for _, offsets := range s.last {
			at, kind := offsets[1], OnlyThere
			switch {
			case offsets[0] < 0 && c.promoted && c.of[0].End > o.To:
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
func (c *comparison) differingKeys(ctx context.Context, o committed.Options, s *keySet) error {
	for i := range 2 {
		if err := committed.Records(ctx, c.side(i), o, func(r recordbatch.Record) { s.add(i, r) }); err != nil {
			return err
		}
	}
	maps.DeleteFunc(s.last, func(_ uint64, offsets [2]int64) bool { return offsets[0] == offsets[1] })
	for i := 0; i < 2 && len(s.last) > 0; i++ {
		if err := c.refresh(ctx, i); err != nil {
			return err
		}
		later := committed.Options{From: o.To, To: c.of[i].Stable, PlainBytesMax: batchBytesMax}
		err := committed.Records(ctx, c.side(i), later, func(r recordbatch.Record) {
			delete(s.last, maphash.Bytes(keySeed, r.Key))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
