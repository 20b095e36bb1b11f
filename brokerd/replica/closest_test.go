package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
)

var testSilenceMax = silenceMax(DefaultLagMax, DefaultFetchWaitMax)

func from(offset int64) FetchPartition {
	return FetchPartition{ID: testPartition, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}
}

// consume reads as a consumer in the rack of broker 2.
func (b *testReplica) consume(f FetchPartition, committed bool) FetchResult {
	return b.consumeInto(f, committed, nil)
}

func (b *testReplica) consumeInto(f FetchPartition, committed bool, buffer func(least, most int) []byte) FetchResult {
	caller := reader{
		replicaID: ConsumerReplicaID, committed: committed, anyReplica: true,
		silenceMax: testSilenceMax, near: func(id int32) bool { return id == 2 },
	}
	res, _ := b.read(f, caller, readLimit{bytes: 1 << 20, atLeastOne: true, buffer: buffer})
	return res
}

// respond applies a response that the leader has just sent.
func (b *testReplica) respond(c fetchedData) {
	b.t.Helper()
	c.leaderEpoch, c.responded = b.leaderEpoch, new(atomic.Pointer[time.Time])
	c.responded.Store(new(b.now))
	if _, err := b.applyFetch(c); err != nil {
		b.t.Fatal(err)
	}
}

// newServingFollower returns an in-sync follower with the offsets 0 to 4 of leader epoch 1. The high watermark is 3.
func newServingFollower(t *testing.T) *testReplica {
	b := newTestReplica(t)
	b.follow(2, 1)
	for offset := range int64(5) {
		b.respond(fetchedData{records: records(t, offset, 1, 1), high: min(offset, 3), stable: min(offset, 3)})
	}
	return b
}

func (b *testReplica) want(f FetchPartition, committed bool, want string) {
	b.t.Helper()
	if got := summary(b.consume(f, committed)); got != want {
		b.t.Errorf("I32: a fetch at %d returns %s, want %s", f.Offset, got, want)
	}
}

func TestAFollowerServesUpToTheLeadersHighWatermark(t *testing.T) {
	b := newServingFollower(t)
	b.want(from(0), false, "[0 1 2] [] 3 <nil>")
	b.want(from(4), false, "[] [] 3 <nil>") // the consumer has read ahead on the leader
	b.want(from(5), false, "[] [] 3 <nil>")
	last := from(2)
	last.LastFetchedEpoch = 1
	b.want(last, false, "[2] [] 3 <nil>")
	if res := b.fetchAs(ConsumerReplicaID, 0); !errors.Is(res.Err, ErrNotLeaderOrFollower) {
		t.Errorf("a coordinator or an old client reads from a follower: %v", res.Err)
	}
	// The next leader has not heard of the last high watermark.
	b.follow(3, 2)
	b.respond(fetchedData{high: 1, stable: 1})
	b.want(from(0), false, "[0] [] 1 <nil>")
}

// A follower never returns ErrOffsetOutOfRange or a diverging epoch, because the client would reset its position.
func TestAFollowerLeavesEveryDoubtToTheLeader(t *testing.T) {
	for name, doubt := range map[string]func(*testReplica, *FetchPartition){
		"above the log end":   func(_ *testReplica, f *FetchPartition) { f.Offset = 6 },
		"below the log start": func(b *testReplica, _ *FetchPartition) { b.respond(fetchedData{high: 3, stable: 3, logStart: 2}) },
		"another last epoch":  func(_ *testReplica, f *FetchPartition) { f.LastFetchedEpoch = 0 },
		"a later last epoch":  func(_ *testReplica, f *FetchPartition) { f.LastFetchedEpoch = 2 },
		"out of the ISR":      func(b *testReplica, _ *FetchPartition) { b.updateRegistration(b.registration(2, 1, 2, 3)) },
		"a silent leader":     func(b *testReplica, _ *FetchPartition) { b.now = b.now.Add(testSilenceMax + 1) },
		"a refused fetch":     func(b *testReplica, _ *FetchPartition) { b.refusedByLeader(1) },
		"a new leader epoch":  func(b *testReplica, _ *FetchPartition) { b.follow(3, 2) },
		"a restore":           func(b *testReplica, _ *FetchPartition) { b.resetEpochs() },
		"a restarted log": func(b *testReplica, f *FetchPartition) {
			b.respond(fetchedData{outOfRange: true, logStart: 9})
			f.Offset = 9
		},
		"a truncated log": func(b *testReplica, _ *FetchPartition) {
			b.follow(3, 2)
			b.respond(fetchedData{diverging: &EpochEnd{Epoch: 1, EndOffset: 4}, high: 4, stable: 4})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, f := newServingFollower(t), from(1)
			doubt(b, &f)
			res := b.consume(f, false)
			if !errors.Is(res.Err, ErrNotLeaderOrFollower) || res.Diverging != nil || len(res.Records) > 0 {
				t.Errorf("got %s, want ErrNotLeaderOrFollower", summary(res))
			}
		})
	}
}

func TestAFollowerDiscardsAReadThatOverlapsAChange(t *testing.T) {
	for name, change := range map[string]func(*testReplica){
		"a new leader epoch": func(b *testReplica) { b.follow(3, 2); b.respond(fetchedData{high: 3, stable: 3}) },
		"a truncation":       func(b *testReplica) { b.respond(fetchedData{diverging: &EpochEnd{Epoch: 1, EndOffset: 4}}) },
		"retention": func(b *testReplica) {
			b.respond(fetchedData{high: 3, stable: 3, logStart: 2})
			if err := b.log.TruncateTo(4); err != nil { // makes the read start again, below the log start
				b.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newServingFollower(t)
			res := b.consumeInto(from(0), false, func(_, most int) []byte { change(b); return make([]byte, most) })
			if !errors.Is(res.Err, ErrNotLeaderOrFollower) || len(res.Records) > 0 {
				t.Errorf("got %s, want ErrNotLeaderOrFollower", summary(res))
			}
		})
	}
}

func TestAFollowerHidesUndecidedTransactions(t *testing.T) {
	b := newTestReplica(t)
	b.follow(2, 1)
	txn, err := recordbatch.Build([]recordbatch.Record{{Value: []byte("v")}}, recordbatch.BuildOptions{
		BaseOffset: 1, LeaderEpoch: 1, Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 7},
	})
	if err != nil {
		t.Fatal(err)
	}
	abort := recordbatch.Marker{ProducerID: 7}.Batch(0)
	recordbatch.SetPosition(abort, 2, 1)
	b.respond(fetchedData{records: append(records(t, 0, 1, 1), txn...), high: 2, stable: 0})
	b.want(from(0), true, "[] [] 0 <nil>") // the leader has a transaction that began before this log
	b.respond(fetchedData{high: 3, stable: 3})
	b.want(from(0), true, "[0] [] 1 <nil>") // the leader has a marker that this log lacks
	b.respond(fetchedData{records: abort, high: 3, stable: 3})
	b.want(from(0), true, "[0 1 2] [{7 1}] 3 <nil>")
}

func TestTheLeaderRedirectsOnlyToAFollowerThatServes(t *testing.T) {
	report := func(b *testReplica, change func(*FetchPartition)) {
		f := from(3)
		change(&f)
		b.read(f, reader{replicaID: 2, replicaEpoch: 12, firstPass: true}, readLimit{})
	}
	startAt := func(b *testReplica, start int64) { report(b, func(f *FetchPartition) { f.LogStartOffset = start }) }
	for name, obstacle := range map[string]func(*testReplica, *FetchPartition){
		"":                    func(*testReplica, *FetchPartition) {},
		"out of the ISR":      func(b *testReplica, _ *FetchPartition) { b.lead(1, 1, 3) },
		"not active":          func(b *testReplica, _ *FetchPartition) { b.active[2] = false },
		"silent":              func(b *testReplica, _ *FetchPartition) { b.now = b.now.Add(testSilenceMax + 1) },
		"a new leader epoch":  func(b *testReplica, _ *FetchPartition) { b.lead(2, 1, 2, 3) },
		"above its log end":   func(b *testReplica, f *FetchPartition) { b.mustAppend(1); f.Offset = 4 },
		"below its log start": func(b *testReplica, _ *FetchPartition) { startAt(b, 2) },
		"no previous record":  func(b *testReplica, f *FetchPartition) { startAt(b, 1); f.LastFetchedEpoch = 1 },
		"a corrupt batch": func(b *testReplica, _ *FetchPartition) {
			report(b, func(f *FetchPartition) { f.condition = conditionDamaged })
		},
		"a full disk": func(b *testReplica, _ *FetchPartition) {
			report(b, func(f *FetchPartition) { f.condition = conditionFull })
		},
		"an internal topic": func(b *testReplica, _ *FetchPartition) { b.topic = fsm.OffsetsTopic },
		"an offline directory": func(b *testReplica, _ *FetchPartition) {
			b.leader.directories, b.directoryState = make([]fsm.UUID, 3), func(int32, fsm.UUID) (bool, bool) { return false, true }
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, f := newTestReplica(t), from(1)
			b.lead(1, 1, 2, 3)
			b.mustAppend(3)
			b.fetchAs(2, 3)
			b.fetchAs(3, 3)
			obstacle(b, &f)
			res := b.consume(f, false)
			redirected := res.Redirect != nil && *res.Redirect == 2 && len(res.Records) == 0
			if res.Err != nil || name == "" && !redirected || name != "" && res.Redirect != nil {
				t.Errorf("got %s, redirected: %t", summary(res), res.Redirect != nil)
			}
		})
	}
}

func TestAFollowerReportsACorruptBatchUntilItIsDeleted(t *testing.T) {
	b := newServingFollower(t)
	_ = b.readFailed(1, partlog.ErrCorruptBatch)
	if f, err := b.position(1); err != nil || f.condition != conditionDamaged {
		t.Errorf("got %+v, %v", f, err)
	}
	b.respond(fetchedData{high: 3, stable: 3, logStart: 2})
	if f, err := b.position(1); err != nil || f.condition != conditionHealthy {
		t.Errorf("after the deletion: %+v, %v", f, err)
	}
}
