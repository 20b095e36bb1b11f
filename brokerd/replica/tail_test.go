package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

const testTailsDir = "/stray"

// divergedFollower has offsets 0 to 29 of leader epoch 1, synced, in one segment for each batch of ten. It has heard of
// the high watermark high. It follows in epoch 9, and the latest unclean election was in uncleanEpoch.
func divergedFollower(t *testing.T, high int64, uncleanEpoch int32) (*testReplica, *partlogtest.CrashFS) {
	t.Helper()
	disk := partlogtest.New()
	b := replicaOn(t, disk)
	b.copyBatches(1, 10, 10, 10)
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 1, high: high}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.log.Flush(), disk.MkdirAll(testTailsDir), disk.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	b.followAfter(uncleanEpoch)
	return b, disk
}

func replicaOn(t *testing.T, disk *partlogtest.CrashFS) *testReplica {
	t.Helper()
	log, err := partlog.Open("/p", partlog.Options{FS: disk, TopicID: testPartition.Topic, SegmentBytes: 200})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Abandon() }) // fails after a power cut
	b := &testReplica{Partition: newPartition(testPartition, "t", log, 0), t: t}
	b.tails, b.newView = tailStore{fs: disk, dir: testTailsDir}, func(topicconfig.Settings) view { return view{now: epochZero} }
	return b
}

func (b *testReplica) followAfter(uncleanEpoch int32) {
	b.t.Helper()
	r := b.registration(2, 9, 1, 2, 3)
	r.UncleanEpoch = uncleanEpoch
	if _, err := b.becomeFollower(r); err != nil {
		b.t.Fatal(err)
	}
}

func divergesAt(offset int64) fetchedData {
	return fetchedData{leaderEpoch: 9, diverging: &EpochEnd{Epoch: 1, EndOffset: offset}}
}

// keptTails describes each tail by the records that it really has.
func keptTails(t *testing.T, disk vfs.FS) []string {
	t.Helper()
	tails, err := stray.ListTails(disk, testTailsDir)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, tail := range tails {
		next := tail.First
		_, err := stray.ReadTail(disk, tail.Path, func(batch []byte) error {
			return recordbatch.Iterate(batch, 4<<20, func(r recordbatch.Record) bool {
				if string(r.Value) == fmt.Sprintf("1/%d", next) {
					next++
				}
				return true
			})
		})
		if err != nil || next != tail.Last+1 {
			t.Fatalf("%+v has the records below %d: %v", tail, next, err)
		}
		list = append(list, fmt.Sprintf("%d-%d given up: %t", tail.First, tail.Last, tail.GivenUp))
	}
	return list
}

func TestAFollowerKeepsWhatItCutsOff(t *testing.T) {
	deletedBelow := func(c fetchedData, start int64) fetchedData { c.logStart = start; return c }
	outOfRange := fetchedData{leaderEpoch: 9, outOfRange: true, logStart: 100}
	for name, c := range map[string]struct {
		high, start  int64
		uncleanEpoch int32
		response     fetchedData
		want         string
	}{
		"an ordinary failover":                      {high: 10, response: divergesAt(10), want: "10-29 given up: false"},
		"a failover long after an unclean election": {uncleanEpoch: 1, response: divergesAt(20), want: "20-29 given up: false"},
		"an unclean election many epochs ago":       {uncleanEpoch: 2, response: divergesAt(10), want: "10-29 given up: true"},
		"a clean election below the high watermark": {high: 20, response: divergesAt(10), want: "10-29 given up: true"},
		"a cut inside a batch":                      {uncleanEpoch: 2, response: divergesAt(15), want: "10-29 given up: true"},
		"a cut below the log start offset":          {high: 15, start: 15, response: divergesAt(5), want: "15-29 given up: true"},
		"the leader has deleted the divergence": {
			uncleanEpoch: 2, response: deletedBelow(divergesAt(20), 20), want: "0-29 given up: true",
		},
		"the leader has deleted even more":  {uncleanEpoch: 2, response: outOfRange, want: "0-29 given up: true"},
		"retention has passed the follower": {high: 30, response: outOfRange},
	} {
		t.Run(name, func(t *testing.T) {
			b, disk := divergedFollower(t, c.high, c.uncleanEpoch)
			if err := b.followStart(c.start); err != nil {
				t.Fatal(err)
			}
			if cut, err := b.applyFetch(c.response); err != nil || cut.none() {
				t.Fatalf("%+v, %v", cut, err)
			}
			if got := strings.Join(keptTails(t, disk.PowerCut()), "; "); got != c.want {
				t.Fatalf("kept %q, want %q", got, c.want)
			}
		})
	}
}

// After a power cut at any step, the follower repeats the truncation. One tail must then have all records.
func TestAPowerCutDuringATruncationLosesNoRecord(t *testing.T) {
	for step, done := 0, false; !done; step++ {
		for seed := range uint64(4) {
			b, disk := divergedFollower(t, 0, 2)
			disk.CutAfter(step)
			_, err := b.applyFetch(divergesAt(10))
			done = err == nil
			disk = disk.TornPowerCut(rand.New(rand.NewPCG(seed, uint64(step))))
			b = replicaOn(t, disk)
			b.followAfter(2)
			if _, err := b.applyFetch(divergesAt(10)); err != nil || b.log.EndOffset() != 10 {
				t.Fatalf("step %d: the log ends at %d: %v", step, b.log.EndOffset(), err)
			}
			if got := keptTails(t, disk); !slices.Contains(got, "10-29 given up: true") {
				t.Fatalf("step %d, seed %d: kept %q", step, seed, got)
			}
		}
	}
}

func TestOnlyUncommittedRecordsAreCutOffWithoutACopy(t *testing.T) {
	for uncleanEpoch, wantEnd := range map[int32]int64{0: 10, 2: 30} {
		b, disk := divergedFollower(t, 0, uncleanEpoch)
		disk.Hook(func(op partlogtest.Op) error {
			if op.Kind == "write" && strings.HasPrefix(op.Name, testTailsDir) {
				return syscall.ENOSPC
			}
			return nil
		})
		_, err := b.applyFetch(divergesAt(10))
		left, _ := disk.ReadDir(testTailsDir)
		if b.log.EndOffset() != wantEnd || (err == nil) != (wantEnd == 10) || errors.Is(err, ErrStorage) || len(left) > 0 {
			t.Fatalf("unclean epoch %d: the log ends at %d, want %d; files %q, error %v",
				uncleanEpoch, b.log.EndOffset(), wantEnd, left, err)
		}
		disk.Hook(nil)
		if _, err := b.applyFetch(divergesAt(10)); err != nil || b.log.EndOffset() != 10 {
			t.Fatalf("with free space the log ends at %d: %v", b.log.EndOffset(), err)
		}
	}
}

// A truncation of sent bytes can wait for space, and the fetcher then retries it 20 times a second.
func TestATailIsSavedOnceForARepeatedTruncation(t *testing.T) {
	b, disk := divergedFollower(t, 30, 2)
	first, err := b.keepTail(divergesAt(10))
	if err != nil {
		t.Fatal(err)
	}
	before := disk.Ops()
	if again, err := b.keepTail(divergesAt(10)); err != nil || again.Path != first.Path || disk.Ops() != before {
		t.Fatalf("the retry made %d changes on disk for %q, after %q: %v", disk.Ops()-before, again.Path, first.Path, err)
	}
}

// The fetcher also serves other partitions, so it must not wait for a long copy, or repeat a failed one at every fetch.
func TestALargeTailIsCopiedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := partlogtest.New()
		b := replicaOn(t, disk)
		b.copyBatches(1, 10, 100_000, 100_000, 100_000)
		copies := make(chan func(context.Context))
		go copyLargeTails(t.Context(), copies)
		b.tails.large, b.newView = copies, func(topicconfig.Settings) view { return view{now: time.Now()} }
		b.followAfter(2)
		fetch := func(want error, wantEnd int64) {
			t.Helper()
			synctest.Wait()
			if _, err := b.applyFetch(divergesAt(10)); !errors.Is(err, want) || b.log.EndOffset() != wantEnd {
				t.Fatalf("error %v and end offset %d, want %v and %d", err, b.log.EndOffset(), want, wantEnd)
			}
		}

		fetch(errSavingTail, 300_010)
		fetch(fs.ErrNotExist, 300_010) // the directory for tails is missing
		if err := disk.MkdirAll(testTailsDir); err != nil {
			t.Fatal(err)
		}
		fetch(fs.ErrNotExist, 300_010)
		time.Sleep(tailRetryDelay)
		fetch(errSavingTail, 300_010)
		fetch(nil, 10)
		if got := keptTails(t, disk); !slices.Equal(got, []string{"10-300009 given up: true"}) {
			t.Fatalf("kept %q", got)
		}
	})
}

// A leader opens its log again, for example after its disk was full.
func TestOpeningALogAgainIsNoUncleanElection(t *testing.T) {
	for _, epoch := range []int32{0, 3} {
		p := fsm.Partition{Leader: 1, ISR: []int32{1}, LeaderEpoch: epoch, UncleanEpoch: epoch}
		if passedOver(fsm.LocalPartition{Old: &p, New: &p, NewLeaderEpoch: true}, nil) {
			t.Errorf("leader epoch %d: an unclean election is reported", epoch)
		}
	}
}

func TestASnapshotDoesNotHideAnUncleanElection(t *testing.T) {
	old := fsm.Partition{Leader: 2, ISR: []int32{2}, LeaderEpoch: 5}
	for unclean, want := range map[int32]bool{0: false, 5: false, 6: true, 7: true} {
		now := fsm.Partition{Leader: 1, ISR: []int32{1}, LeaderEpoch: 7, UncleanEpoch: unclean}
		if got := passedOver(fsm.LocalPartition{Old: &old, New: &now, NewLeaderEpoch: true}, nil); got != want {
			t.Errorf("from leader epoch 5 to 7 with the unclean epoch %d: got %t, want %t", unclean, got, want)
		}
	}
}
