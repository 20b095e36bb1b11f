package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

var epochZero = time.Unix(1_700_000_000, 0)

func at(seconds int) view {
	return view{
		now: epochZero.Add(time.Duration(seconds) * time.Second), lag: 30 * time.Second, minISR: 1,
		member: func(id int32) (int64, bool) { return 10 + int64(id), true },
	}
}

func fetchAt(broker int32, offset int64) followerFetch {
	return followerFetch{broker: broker, brokerEpoch: 10 + int64(broker), offset: offset}
}

func mustFetch(t *testing.T, l *leader, f followerFetch, v view) {
	t.Helper()
	if err := l.recordFetch(f, v); err != nil {
		t.Fatal(err)
	}
}

func ledBy1(isr ...int32) *leader {
	return newLeader(1, 5, committed{replicas: []int32{1, 2, 3}, isr: isr, partitionEpoch: 9}, 100, 80, epochZero)
}

func TestHighWatermarkWaitsForTheSlowestMember(t *testing.T) {
	l := ledBy1(1, 2, 3)
	mustFetch(t, l, fetchAt(2, 100), at(1))
	if l.advance(at(1)) {
		t.Fatalf("I12: high watermark moved to %d before broker 3 fetched", l.high)
	}
	mustFetch(t, l, fetchAt(3, 90), at(1))
	if !l.advance(at(1)) || l.high != 90 {
		t.Fatalf("high watermark %d, want 90", l.high)
	}
}

func TestHighWatermarkStopsUnderMinISR(t *testing.T) {
	l := ledBy1(1)
	v := at(100)
	v.minISR = 2
	if l.advance(v) {
		t.Fatalf("high watermark moved to %d with ISR [1] and min ISR 2", l.high)
	}
	v.minISR = 1
	if !l.advance(v) || l.high != 100 {
		t.Fatalf("high watermark %d, want 100", l.high)
	}
}

func TestHighWatermarkWaitsForAFollowerWithinTheLagTime(t *testing.T) {
	l := ledBy1(1)
	mustFetch(t, l, fetchAt(2, 100), at(1))
	l.setLocalEnd(110)
	if !l.advance(at(2)) || l.high != 100 {
		t.Fatalf("high watermark %d, want 100: broker 2 is caught up and may join", l.high)
	}
	if !l.advance(at(60)) || l.high != 110 {
		t.Fatalf("high watermark %d, want 110: broker 2 is late", l.high)
	}
}

// The controller may have accepted the proposal already, and may then elect the follower (I15).
func TestHighWatermarkWaitsForAProposedFollowerThatIsLateOrFenced(t *testing.T) {
	l := ledBy1(1)
	mustFetch(t, l, fetchAt(2, 100), at(1))
	if _, ok := l.maybeExpand(2, at(1)); !ok {
		t.Fatal("broker 2 was not proposed for the ISR")
	}
	l.setLocalEnd(110)
	fenced := at(2)
	fenced.member = func(id int32) (int64, bool) { return 10 + int64(id), id != 2 }
	for name, v := range map[string]view{"late": at(60), "fenced": fenced} {
		if l.advance(v); l.high != 100 {
			t.Fatalf("high watermark %d, want 100: broker 2 is %s, but may be in the ISR", l.high, name)
		}
	}
}

func TestExpandNeedsTheEpochStart(t *testing.T) {
	l := ledBy1(1)
	mustFetch(t, l, fetchAt(2, 99), at(1))
	if _, ok := l.maybeExpand(2, at(1)); ok {
		t.Fatal("a follower below the start of the leader epoch was proposed for the ISR")
	}
	mustFetch(t, l, fetchAt(2, 100), at(1))
	w, ok := l.maybeExpand(2, at(1))
	if !ok || w.partitionEpoch != 9 || len(w.isr) != 2 || w.isr[1] != (isrMember{broker: 2, brokerEpoch: 12}) {
		t.Fatalf("proposal %+v, %v", w, ok)
	}
	if !slices.Equal(l.isr.maximal(), []int32{1, 2}) {
		t.Fatalf("I15: maximal ISR %v", l.isr.maximal())
	}
}

// A preferred election may follow at once, and would discard the records that the follower lacks.
func TestExpandWaitsForTheRecordsAboveAStoppedHighWatermark(t *testing.T) {
	l := ledBy1(1)
	mustFetch(t, l, fetchAt(2, 100), at(1))
	l.setLocalEnd(900)
	l.sentAlone = 900
	for i, offset := range []int64{100, 500, 900} { // the follower was away for 19 s, and writes go on
		v := at(20 + i)
		v.minISR = 2
		mustFetch(t, l, fetchAt(2, offset), v)
		if _, joins := l.maybeExpand(2, v); joins {
			t.Fatalf("a follower at offset %d of %d was proposed for the ISR", offset, l.end)
		}
		l.setLocalEnd(l.end + 10)
		l.sentAlone = l.end
	}
	mustFetch(t, l, fetchAt(2, 920), at(23))
	if _, joins := l.maybeExpand(2, at(23)); !joins {
		t.Fatal("a follower that is one fetch behind cannot join")
	}
}

func TestExpandNeedsTheRegisteredBrokerEpoch(t *testing.T) {
	l := ledBy1(1)
	f := fetchAt(2, 100)
	f.brokerEpoch = 11
	mustFetch(t, l, f, at(1))
	if _, ok := l.maybeExpand(2, at(1)); ok {
		t.Fatal("I19: a follower with another broker epoch than the registered one was proposed for the ISR")
	}
}

func TestFetchOfAnEarlierIncarnationIsRefused(t *testing.T) {
	l := ledBy1(1, 2)
	mustFetch(t, l, fetchAt(2, 90), at(1))
	f := fetchAt(2, 100)
	f.brokerEpoch = 11
	if err := l.recordFetch(f, at(1)); !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Fatalf("I19: %v", err)
	}
}

// Without a broker epoch, a fetch could come from an earlier incarnation of the follower.
func TestFetchWithoutABrokerEpochCountsForNothing(t *testing.T) {
	l := ledBy1(1, 2)
	mustFetch(t, l, fetchAt(2, 90), at(1))
	for _, id := range []int32{2, 3} {
		f := fetchAt(id, 100)
		f.brokerEpoch = noEpoch
		if err := l.recordFetch(f, at(1)); !errors.Is(err, ErrNotLeaderOrFollower) {
			t.Fatalf("I19: %v", err)
		}
	}
	if end, epoch := l.followers[2].end, l.followers[2].brokerEpoch; end != 90 || epoch != 12 {
		t.Fatalf("broker 2 counts up to %d in broker epoch %d", end, epoch)
	}
	if _, ok := l.maybeExpand(3, at(1)); ok || l.followers[3].end >= 0 {
		t.Fatal("I19: broker 3 was proposed for the ISR after a fetch without a broker epoch")
	}
}

func TestNewLeaderGivesAFullLagWindow(t *testing.T) {
	l := ledBy1(1, 2, 3)
	if _, ok := l.maybeShrink(at(30)); ok {
		t.Fatal("a follower was proposed for removal within its lag window")
	}
	mustFetch(t, l, fetchAt(2, 100), at(30))
	w, ok := l.maybeShrink(at(31))
	if !ok || len(w.isr) != 2 || w.isr[1].broker != 2 {
		t.Fatalf("proposal %+v, %v", w, ok)
	}
	if !slices.Equal(l.isr.maximal(), []int32{1, 2, 3}) {
		t.Fatalf("I15: a leaver no longer counts before its leaving is committed: %v", l.isr.maximal())
	}
}

func TestFollowerUnderSteadyWritesStaysInSync(t *testing.T) {
	l := ledBy1(1, 2)
	for s := 1; s < 120; s++ { // each fetch reaches the log end offset of the previous fetch
		mustFetch(t, l, fetchAt(2, l.end), at(s))
		l.setLocalEnd(l.end + 10)
		if _, ok := l.maybeShrink(at(s)); ok {
			t.Fatalf("removal proposed at second %d", s)
		}
	}
}

func TestOneISRProposalAtATime(t *testing.T) {
	l := ledBy1(1)
	mustFetch(t, l, fetchAt(2, 100), at(1))
	mustFetch(t, l, fetchAt(3, 100), at(1))
	w, _ := l.maybeExpand(2, at(1))
	if _, ok := l.maybeExpand(3, at(1)); ok {
		t.Fatal("two proposals are pending")
	}
	l.dropProposal(isrProposal{leaderEpoch: 5, partitionEpoch: 8})
	if !l.isr.pending() {
		t.Fatal("rejecting another proposal dropped this one")
	}
	l.dropProposal(w)
	if _, ok := l.maybeExpand(3, at(1)); !ok {
		t.Fatal("no proposal after the rejection")
	}
}

func TestFollowerHighWatermarkFallsOnlyByTruncation(t *testing.T) {
	f := follower{high: 50}
	if f.updateHigh(40, 100) || f.high != 50 {
		t.Fatalf("I12: fell to %d", f.high)
	}
	if !f.updateHigh(70, 60) || f.high != 60 {
		t.Fatalf("high watermark %d, want the log's end 60", f.high)
	}
	if f.truncated(55); f.high != 55 {
		t.Fatalf("I16: high watermark %d beyond the end 55", f.high)
	}
}

// The follower has left the ISR, but it was recently caught up and its broker is still active.
func TestHighWatermarkIgnoresAReplicaInAFailedDirectory(t *testing.T) {
	well, bad := fsm.UUID{15: 200}, fsm.UUID{15: 201}
	l := newLeader(1, 5, committed{
		replicas: []int32{1, 2, 3}, isr: []int32{1, 2, 3}, directories: []fsm.UUID{well, well, bad}, partitionEpoch: 9,
	}, 100, 80, epochZero)
	v, failed := at(1), false
	v.directoryState = func(_ int32, directory fsm.UUID) (bool, bool) { return !failed || directory != bad, true }
	mustFetch(t, l, fetchAt(2, 100), v)
	mustFetch(t, l, fetchAt(3, 90), v)
	l.advance(v)
	l.commit(committed{replicas: l.replicas, isr: []int32{1, 2}, directories: l.directories, partitionEpoch: 10}, v.now)
	if l.advance(v) || l.high != 90 {
		t.Fatalf("high watermark %d; broker 3 is in time and may come back", l.high)
	}
	failed = true
	if !l.advance(v) || l.high != 100 {
		t.Fatalf("high watermark %d, want 100: the disk of broker 3 has failed", l.high)
	}
	mustFetch(t, l, fetchAt(3, 100), v)
	if _, ok := l.maybeExpand(3, v); ok {
		t.Fatal("a replica whose directory failed was proposed for the ISR")
	}
	failed = false
	if _, ok := l.maybeExpand(3, v); !ok {
		t.Fatal("it does not come back when its directory is online again")
	}
}
