package mirror

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

var simSeeds = flag.Uint64("mirror.seeds", 100, "number of simulated mirrors")

// simulation runs a real mirrored partition and log against a source that elects uncleanly, compacts, deletes, creates
// the topic again, and returns late responses. The leader here changes, loses power and compacts too.
type simulation struct {
	t         *testing.T
	dice      *rand.Rand
	now       time.Time
	source    *modelSource
	compacted bool
	seen      map[string]int

	disk     *partlogtest.CrashFS
	log      *partlog.Log
	driver   *replica.PartitionDriver
	epoch    int32
	settings topicconfig.Settings

	p       *partition
	checked bool
	// response is under way, if it is not nil.
	response *simResponse
}

type simResponse struct {
	committed.Fetched
	err  error
	sent time.Time
	// diverged is true if the source lacked a local record when it responded.
	diverged bool
}

func TestSimulatedMirrorsKeepTheirGuarantees(t *testing.T) {
	seen := map[string]int{}
	for seed := range *simSeeds {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulate(t, seed, seen) }) {
			return
		}
	}
	for _, event := range []string{
		"stopped", "stayed stopped", "caught up", "late response", "skipped", "compacted here",
	} {
		if seen[event] == 0 && *simSeeds >= 100 {
			t.Errorf("no seed has the event %q: %v", event, seen)
		}
	}
}

func newSimulation(t *testing.T, seed uint64, seen map[string]int) *simulation {
	dice := rand.New(rand.NewPCG(seed, 1))
	s := &simulation{
		t: t, dice: dice, now: time.UnixMilli(1e12), compacted: seed%3 == 0, seen: seen, disk: partlogtest.New(),
	}
	s.source = &modelSource{t: t, dice: dice, first: []int64{0, 0, 77, 5 << 31}[dice.IntN(4)]}
	s.source.start = s.source.first
	s.settings = topicconfig.Settings{
		Mirrored: true, Compact: s.compacted, SegmentBytes: 600, SegmentAge: time.Hour, MinInSyncReplicas: 1,
		MaxMessageBytes: plainBytes, TimestampAfterMax: -1, TimestampBeforeMax: -1,
	}
	s.open()
	return s
}

func TestAPartitionWaitsForItsReplicas(t *testing.T) {
	s := newSimulation(t, 1, map[string]int{})
	s.source.produce(2)
	for s.log.EndOffset() < s.source.end() {
		s.step()
	}
	for _, want := range []bool{false, true} {
		if may, err := s.p.mayFetch(1, s.now); err != nil || may != want {
			t.Fatalf("with the high watermark at %d of %d, mayFetch is %t: %v", s.p.known.High, s.p.known.End, may, err)
		}
		s.driver.Flush()
	}
}

func TestAStoppedPartitionStaysStoppedWhenTheSourceDeletesTheDifference(t *testing.T) { // I39
	s := newSimulation(t, 1, map[string]int{})
	s.source.produce(2)
	s.finish()
	s.source.batches = nil
	for s.source.epoch++; s.source.end() < s.log.EndOffset()+5; {
		s.source.produce(2)
	}
	for _, start := range []int64{s.source.start, s.source.end()} {
		s.source.start, s.checked = start, false
		if s.step(); s.p.shared.problem.cause != causeDiverged {
			t.Fatalf("breaks I39: the source starts at offset %d, and the problem is %+v", start, s.p.shared.problem)
		}
	}
}

func TestSkippedRecordsAreAProblemUnlessStreamsHasPurgedThem(t *testing.T) {
	for topic, want := range map[string]bool{"orders": true, "count-words-repartition": false} {
		p := &partition{record: fsm.TopicMirror{Topic: topic}, known: replica.MirrorState{End: 10}}
		p.resume(25, 30, time.UnixMilli(1))
		if s := p.shared; s.skippedRecords != 15 || (s.skipped.cause == causeSkipped) != want {
			t.Errorf("%s has skipped %d records, with the problem %+v", topic, s.skippedRecords, s.skipped)
		}
	}
}

// A changelog gets a marker for each commit, so compaction must not keep them.
func TestCompactionRemovesMirroredMarkers(t *testing.T) {
	s := newSimulation(t, 3, map[string]int{})
	for range 30 {
		s.source.produce(0)
		s.source.endTransaction(0, true)
	}
	s.finish()
	for range 2 {
		s.now = s.now.Add(time.Second)
		check(t, s.log.RollIfOlder(0))
		s.compact()
		s.source.produce(2)
		s.finish()
	}
	if markers := len(s.records(true)) - len(s.records(false)); markers > 6 {
		t.Fatalf("%d markers are left", markers)
	}
}

func simulate(t *testing.T, seed uint64, seen map[string]int) {
	s := newSimulation(t, seed, seen)
	dice := s.dice
	for range 150 {
		s.now = s.now.Add(time.Duration(dice.IntN(100)) * time.Millisecond)
		switch n := dice.IntN(100); {
		case n < 35:
			s.changeSource(seed%2 == 0)
		case n < 42:
			s.disturb()
		default:
			s.step()
		}
	}
	if dice.IntN(3) > 0 {
		s.finish()
	}
	s.promote()
	check(t, s.driver.Close())
}

// open starts a broker that leads the partition.
func (s *simulation) open() {
	s.log = must(partlog.Open("/log", partlog.Options{FS: s.disk, Now: func() time.Time { return s.now }}))(s.t)
	env := func() replica.DriverEnv { return replica.DriverEnv{Now: s.now, LagMax: time.Minute} }
	s.driver = replica.NewPartitionDriver(fsm.PartitionID{}, "t", s.log, 0, env)
	s.driver.Configure(s.settings)
	s.p = &partition{record: fsm.TopicMirror{Topic: "t"}, local: s.driver.Mirror(func() bool { return true })}
	s.checked, s.response = false, nil
	s.lead()
}

func (s *simulation) lead() {
	s.epoch++
	assigned := fsm.Partition{
		Leader: 1, Replicas: []int32{1}, ISR: []int32{1}, LeaderEpoch: s.epoch, PartitionEpoch: s.epoch,
	}
	check(s.t, s.driver.Lead(assigned, s.settings, 1))
}

// changeSource deletes or compacts only what cannot hide a divergence from a check that has yet to run.
func (s *simulation) changeSource(lossy bool) {
	src := s.source
	hidden := s.diverged() && s.p.diverged == nil || s.response != nil && s.p.from.LeaderEpoch != src.epoch
	switch n := s.dice.IntN(100); {
	case n < 55:
		src.produce(s.dice.Int64N(3))
	case n < 80:
		src.endTransaction(s.dice.Int64N(2), s.dice.IntN(2) == 0)
	case n < 84:
		src.epoch++
	case n < 92 && !lossy && s.compacted:
		src.compact()
	case n < 92 && !hidden:
		src.start += s.dice.Int64N(src.stable() - src.start + 1)
	case n < 97 && lossy && !s.compacted && s.response == nil:
		src.electUncleanly()
	case n < 99 && lossy && s.response == nil && max(s.log.StartOffset(), s.p.sourceStart) < s.log.EndOffset():
		s.now = s.now.Add(checkedFor + time.Second)
		src.batches, src.start = nil, src.first // the leader epoch can be the same
		for src.end() < s.log.EndOffset()+s.dice.Int64N(5)-1 {
			src.produce(2)
		}
	}
}

// disturb changes the leader here, cuts its power, or compacts its log.
func (s *simulation) disturb() {
	switch n := s.dice.IntN(4); {
	case n == 0:
		s.lead()
	case n == 1 && !s.diverged(): // a new leader does not know what the old one has seen
		s.disk = s.disk.PowerCut()
		s.open()
	case s.compacted:
		s.compact()
	}
}

func (s *simulation) compact() {
	done := must(s.log.Clean(partlog.CleanPolicy{
		UpTo: s.driver.State().Stable, MaxKeys: 100, Pace: func(int64) error { return nil },
		Keys: recordbatch.Keys(plainBytes), Filter: recordbatch.Filters(plainBytes),
	}))(s.t)
	s.seen["compacted here"] += int(done.BytesBefore - done.BytesAfter)
}

// step does what a fetcher would do next.
func (s *simulation) step() {
	if s.driver.FlushQueued() && s.dice.IntN(2) == 0 {
		s.driver.Flush()
	}
	p, src, end := s.p, s.source, s.log.EndOffset()
	var err error
	switch r := s.response; {
	case !s.checked:
		p.from.LeaderEpoch, s.checked = src.epoch, true
		read := func(_ context.Context, offset int64) (committed.Fetched, error) { return src.fetch(src.epoch, offset) }
		wasStopped := p.diverged != nil
		err = p.check(s.t.Context(), committed.Side{Start: src.start, Read: read}, src.end(), plainBytes, s.now)
		if wasStopped && src.start >= end && err != nil {
			s.seen["stayed stopped"]++
		}
		s.seen["skipped"] += int(p.shared.skippedRecords)
	case r == nil:
		var may bool
		if may, err = p.mayFetch(windowBytes, s.now); may {
			s.response = &simResponse{sent: s.now, diverged: s.diverged()}
			s.response.Fetched, s.response.err = src.fetch(p.from.LeaderEpoch, p.position)
		}
	default:
		if s.response, err = nil, r.err; err == nil {
			err = p.take(r.Fetched, r.sent)
		}
		if r.diverged && s.log.EndOffset() != end {
			s.t.Fatalf("breaks I39: the log grew from %d to %d, but the source had lost its records", end, s.log.EndOffset())
		}
	}
	if err != nil {
		s.checked = false
		if p.fail(err, false, s.now); problemOf(err).stops() && !s.diverged() && p.diverged == nil && !s.keptAnOutcome() {
			s.t.Fatalf("the partition stops without a reason: %v", err)
		}
	}
	if s.log.EndOffset() < end {
		s.t.Fatalf("breaks I39: the log was truncated from %d to %d", end, s.log.EndOffset())
	}
}

// records returns what the local log has, and checks that no batch has a producer while the topic is mirrored.
func (s *simulation) records(markers bool) (all []recordbatch.Record) {
	for at := s.log.StartOffset(); at < s.log.EndOffset(); {
		info := must(s.log.Read(at, math.MaxInt32, math.MaxInt64, true))(s.t)
		for batch := range recordbatch.Split(info.Records) {
			h := must(recordbatch.Parse(batch))(s.t)
			if h.ProducerID != -1 || h.IsTransactional() && !h.IsControl() {
				s.t.Fatalf("breaks I36: the batch at offset %d has a producer: %+v", h.BaseOffset, h)
			}
			check(s.t, recordbatch.Iterate(batch, plainBytes, func(r recordbatch.Record) bool {
				if r.Offset >= at && (markers || !h.IsControl()) {
					all = append(all, recordbatch.Record{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: bytes.Clone(r.Key)})
				}
				return true
			}))
		}
		at = info.NextOffset
	}
	return all
}

func has(list []recordbatch.Record, r recordbatch.Record) bool {
	return slices.ContainsFunc(list, func(o recordbatch.Record) bool {
		return o.Offset == r.Offset && o.TimestampMs == r.TimestampMs
	})
}

// diverged reports whether the log has a record that the source never had in its present history.
func (s *simulation) diverged() bool {
	var written []recordbatch.Record
	for _, b := range s.source.batches {
		written = append(written, b.records...)
	}
	local := s.records(true)
	return s.log.EndOffset() > s.source.end() || len(local) > 0 && !has(written, local[len(local)-1])
}

// keptAnOutcome reports whether the log differs from the source in a transaction that the source has overturned.
func (s *simulation) keptAnOutcome() bool {
	local := s.records(false)
	return slices.ContainsFunc(s.source.overturned(true), func(r recordbatch.Record) bool { return has(local, r) }) ||
		slices.ContainsFunc(s.source.overturned(false), func(r recordbatch.Record) bool {
			return r.Offset < s.log.EndOffset() && !has(local, r)
		})
}

// finish lets the mirror catch up, and compares both sides (M1, M5).
func (s *simulation) finish() {
	s.source.endTransaction(0, true)
	s.source.endTransaction(1, false)
	behind := func() bool { return s.log.StartOffset() < s.source.start || s.driver.State().High < s.source.end() }
	for i := 0; i < 20 || i < 400 && !s.p.shared.problem.stops() && behind(); i++ {
		s.step()
	}
	if s.p.shared.problem.stops() {
		s.seen["stopped"]++
		return
	}
	if got := s.driver.State(); got.High != s.source.end() || got.Start != s.source.start || s.diverged() {
		s.t.Fatalf("the mirror runs with the offsets %d to %d, and the source has %d to %d; %+v",
			got.Start, got.High, s.source.start, s.source.end(), s.p.shared.problem)
	}
	s.seen["caught up"]++
	local, decided := s.records(false), s.source.decided(false)
	for _, r := range local {
		if !has(decided, r) && !has(s.source.overturned(true), r) {
			s.t.Fatalf("breaks I36: the record at offset %d is not committed on the source", r.Offset)
		}
	}
	for i, r := range decided {
		superseded := s.compacted &&
			slices.ContainsFunc(decided[i+1:], func(o recordbatch.Record) bool { return bytes.Equal(o.Key, r.Key) })
		if r.Offset >= s.source.start && !superseded && !has(local, r) && !has(s.source.overturned(false), r) {
			s.t.Fatalf("the record at offset %d is missing", r.Offset)
		}
	}
}

// write appends a record as the local producer 0, which the source has too.
func (s *simulation) write(value string, sequence int32) error {
	batch := must(recordbatch.Build([]recordbatch.Record{{Key: []byte(value)}}, recordbatch.BuildOptions{
		Producer: &recordbatch.Producer{BaseSequence: sequence}, Attributes: recordbatch.AttrTransactional,
	}))(s.t)
	verification, refused := s.driver.BeginVerification(partlog.TxnWrite{BaseSequence: sequence})
	a, err := s.driver.Append(batch, replica.AppendOptions{LeaderEpoch: -1, Verification: verification.Confirmed(0)})
	if errors.Is(refused, replica.ErrMirrored) != errors.Is(err, replica.ErrMirrored) || a.Duplicate {
		s.t.Fatalf("breaks I36 or I37: the verification returns %v, the append %v, duplicate: %t", refused, err, a.Duplicate)
	}
	return err
}

// mark sends the marker of a producer, and returns the number of offsets that it took.
func (s *simulation) mark(producer int64, commit bool) int64 {
	end := s.log.EndOffset()
	o := replica.MarkerOptions{LeaderEpoch: s.epoch, MarkerSource: partlog.MarkerSource{PrepareOffset: end}}
	a := must(s.driver.AppendMarker(recordbatch.Marker{ProducerID: producer, Commit: commit}, o))(s.t)
	s.driver.Flush()
	if done, err := s.driver.Replicated(a); !done || err != nil {
		s.t.Fatalf("the marker is never confirmed: %v", err)
	}
	return s.log.EndOffset() - end
}

func (s *simulation) setMirrored(mirrored bool) {
	s.settings.Mirrored = mirrored
	s.driver.Configure(s.settings)
}

// promote checks that the partition has one writer at a time, also if a restore undoes the promotion during a
// transaction.
func (s *simulation) promote() {
	if err := s.write("early", 0); !errors.Is(err, replica.ErrMirrored) || s.mark(0, false) != 0 {
		s.t.Fatalf("breaks I37: a mirror takes a marker, or a producer gets %v", err)
	}
	end := s.log.EndOffset()
	s.setMirrored(false)
	if r := s.response; r != nil && r.err == nil && len(r.Batches) > 0 {
		s.seen["late response"]++
	}
	for range 4 {
		s.step()
	}
	if s.log.EndOffset() != end {
		s.t.Fatal("breaks I37: the mirror appends after the promotion")
	}
	check(s.t, s.write("aborted", 0))
	s.setMirrored(true)
	err := s.write("refused", 1)
	if !errors.Is(err, replica.ErrMirrored) || s.mark(1, true) != 0 || s.mark(0, false) != 1 {
		s.t.Fatalf("breaks I37 or I25: after a restore, only the open transaction must get its marker; produce: %v", err)
	}
	s.setMirrored(false)
	check(s.t, s.write("committed", 1))
	s.mark(0, true)
	res := s.driver.ReadCommitted(replica.FetchPartition{
		Offset: end, MaxBytes: plainBytes, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
	})
	if res.Err != nil || len(res.Aborted) != 1 || res.LastStableOffset != end+4 {
		s.t.Fatalf("breaks I25: want one aborted and one committed transaction from offset %d, got %+v", end, res)
	}
}
