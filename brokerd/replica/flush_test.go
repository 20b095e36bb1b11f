package replica

import (
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// setDurable changes flush.messages between 1 and its default.
func (b *testReplica) setDurable(durable bool) {
	s := new(*b.settings)
	s.Durable = durable
	b.configure(s)
}

// runFlush runs the flush that the replica must have queued.
func (b *testReplica) runFlush() {
	b.t.Helper()
	if !b.flushing.queued {
		b.t.Fatal("no flush is queued")
	}
	b.flush()
}

func (b *testReplica) wantHigh(want int64, when string) {
	b.t.Helper()
	if got := b.fetchAs(ConsumerReplicaID, 0).HighWatermark; got != want {
		b.t.Fatalf("I17: high watermark %d %s, want %d", got, when, want)
	}
}

func TestADurableLeaderCountsWhatIsFlushed(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2)
	b.mustAppend(2)
	b.fetchAs(2, 2)
	b.setDurable(true)
	b.wantHigh(2, "after the topic became durable")

	a := b.mustAppend(3)
	if res := b.fetchAs(2, 2); len(res.Records) == 0 {
		t.Fatal("the follower has to wait for the leader's flush")
	}
	b.fetchAs(2, 5)
	b.wantHigh(2, "before the leader's flush")
	if done, _ := (flushWait{end: a.LastOffset + 1}).done(b.Partition); done || !a.Durable {
		t.Fatal("acks=1 is complete before the flush")
	}
	b.runFlush()
	b.wantHigh(5, "after the flush")

	b.setDurable(false)
	b.runFlush() // removes the complete mark
	b.mustAppend(1)
	b.fetchAs(2, 6)
	b.wantHigh(6, "after the topic stopped being durable")
}

func TestTheOnlyReplicaCountsWhatIsFlushed(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5)
	b.mustAppend(1)
	b.wantHigh(0, "before the flush")
	b.runFlush()
	b.wantHigh(1, "after the flush")

	moving := b.registration(1, 5, 1)
	moving.Replicas, moving.ISR, moving.Adding = []int32{2, 1}, []int32{1}, []int32{2}
	b.updateRegistration(moving)
	b.mustAppend(1)
	b.wantHigh(1, "while the other replica is still being added")
	b.updateRegistration(b.registration(1, 5, 1))
	b.wantHigh(2, "with other replicas")
}

func TestADurableFollowerFetchesOnlyAtItsFlushedOffset(t *testing.T) {
	b := newTestReplica(t)
	flushThenFetch := func(leaderEpoch int32, want int64) {
		t.Helper()
		if pos, err := b.position(leaderEpoch); !errors.Is(err, errNotFlushed) {
			t.Fatalf("I17: fetches at %d with a log that is flushed up to %d: %v", pos.Offset, b.log.FlushedOffset(), err)
		}
		b.runFlush()
		if pos, err := b.position(leaderEpoch); err != nil || pos.Offset != want {
			t.Fatalf("fetches at %d after the flush, want %d: %v", pos.Offset, want, err)
		}
	}
	// As after a killed process, the log has records that are only in the page cache.
	if _, err := b.log.AppendAsFollower(records(t, 0, 3, 2), 3); err != nil {
		t.Fatal(err)
	}
	r := b.registration(2, 4, 1, 2, 3)
	r.settings.Durable = true
	if _, err := b.becomeFollower(r); err != nil {
		t.Fatal(err)
	}
	flushThenFetch(4, 2)
	for _, response := range []fetchedData{
		{records: records(t, 2, 3, 3)},
		{diverging: &EpochEnd{Epoch: 3, EndOffset: 2}},
		{records: records(t, 2, 4, 1)}, // below the offset that was flushed before the truncation
	} {
		response.leaderEpoch = 4
		if _, err := b.applyFetch(response); err != nil {
			t.Fatal(err)
		}
		if response.diverging == nil {
			flushThenFetch(4, b.log.EndOffset())
		}
	}
}

func TestATransactionCountsOnlyOnTheDisksOfAllReplicas(t *testing.T) {
	leader, follower := newTestReplica(t), newTestReplica(t)
	leader.lead(5, 1, 2)
	if _, err := follower.becomeFollower(follower.registration(2, 5, 1, 2)); err != nil {
		t.Fatal(err)
	}
	// replicate copies the last batch, and returns the error of the follower's next fetch.
	replicate := func(a Appended, err error) error {
		t.Helper()
		_, copyErr := follower.applyFetch(fetchedData{leaderEpoch: 5, records: leader.fetchAs(2, a.BaseOffset).Records})
		if err := errors.Join(err, copyErr); err != nil {
			t.Fatal(err)
		}
		leader.fetchAs(2, a.LastOffset+1)
		_, err = follower.position(5)
		return err
	}
	wantFlushes := func(a Appended, err error) {
		t.Helper()
		if err := replicate(a, err); !errors.Is(err, errNotFlushed) {
			t.Fatalf("I17: the follower confirms offset %d before its flush: %v", a.BaseOffset, err)
		}
		follower.runFlush()
		leader.wantHigh(a.BaseOffset, "before the leader's flush")
		leader.runFlush()
		leader.wantHigh(a.LastOffset+1, "after the flush")
	}
	batch, err := recordbatch.Build([]recordbatch.Record{{TimestampMs: epochZero.UnixMilli()}}, recordbatch.BuildOptions{
		Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 7},
	})
	v, verifyErr := leader.beginVerification(partlog.TxnWrite{ProducerID: 7})
	if err := errors.Join(err, verifyErr); err != nil {
		t.Fatal(err)
	}
	wantFlushes(leader.Partition.append(batch, AppendOptions{LeaderEpoch: 5, Verification: v.Confirmed(0)}))
	wantFlushes(leader.appendMarker(recordbatch.Marker{ProducerID: 7}, MarkerOptions{LeaderEpoch: 5}))

	if err := replicate(leader.mustAppend(1), nil); err != nil || leader.flushing.queued || follower.flushing.queued {
		t.Errorf("a record outside a transaction is flushed: %v", err)
	}
	leader.wantHigh(3, "after a record outside a transaction")
	if !follower.waitsForDisk() {
		t.Error("the partition changes its fetcher with each transaction")
	}
}

func TestOtherFlushValuesLimitTheUnflushedTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		id := s.replicated(1)
		p, err := s.partitions.get(id)
		if err != nil {
			t.Fatal(err)
		}
		flushedAfter := func(wait time.Duration, want int64) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			if got := p.log.FlushedOffset(); got != want {
				t.Fatalf("flushed up to %d of %d, want %d", got, p.log.EndOffset(), want)
			}
		}
		s.append(id)
		flushedAfter(time.Second, 0)
		s.set(fsm.TopicResource(p.topic), "flush.messages", "5")
		flushedAfter(time.Second, 0)
		s.append(id)
		flushedAfter(0, 6)

		s.set(fsm.TopicResource(p.topic), "flush.ms", "3600000")
		s.append(id)
		s.set(fsm.TopicResource(p.topic), "flush.ms", "200")
		flushedAfter(199*time.Millisecond, 6)
		flushedAfter(time.Millisecond, 9)

		s.change(id, &metadatav1.PartitionChange{Leader: new(int32(2))})
		if _, err := p.applyFetch(fetchedData{leaderEpoch: 1, records: records(t, 9, 1, 1)}); err != nil {
			t.Fatal(err)
		}
		if _, err := p.position(1); err != nil {
			t.Fatalf("the follower waits for a flush in the background: %v", err)
		}
		flushedAfter(200*time.Millisecond, 10)
	})
}

// holdSyncs makes the syncs of segments below dir wait until release is called. They then return its argument.
func (s *testManager) holdSyncs(dir string) (held *atomic.Int64, release func(error)) {
	held = new(atomic.Int64)
	released := make(chan struct{})
	var result error
	hook := func(name string) error {
		if !strings.HasPrefix(name, dir+"/") || filepath.Ext(name) != ".log" {
			return nil
		}
		held.Add(1)
		<-released
		return result
	}
	s.disk.beforeSync.Store(&hook)
	return held, func(err error) {
		result = err
		close(released)
	}
}

func (s *testManager) startAppend(id fsm.PartitionID) Appended {
	s.t.Helper()
	a, err := s.Append(id, records(s.t, 0, -1, 3), AppendOptions{Acks: AcksLeader, LeaderEpoch: -1})
	if err != nil {
		s.t.Fatal(err)
	}
	return a
}

// The first log gets a round of its own, and its sync hangs. That delays the next round, which has all other logs, only
// for roundWaitMax.
func TestFlushesOverlapAndAppendsShareThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs = flushersMax + 4
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		held, release := s.holdSyncs(s.dir)
		var appends []Appended
		for topic := range byte(logs) {
			id := s.create(topic + 1)
			for range 5 {
				appends = append(appends, s.startAppend(id))
				synctest.Wait()
			}
		}
		if n := held.Load(); n != 1 {
			t.Errorf("%d syncs have begun during the first round, want 1", n)
		}
		time.Sleep(roundWaitMax)
		synctest.Wait()
		if n := held.Load(); n != flushersMax {
			t.Errorf("I20: %d syncs at the same time, want %d", n, flushersMax)
		}
		release(nil)
		if err := errors.Join(s.AwaitFlushed(t.Context(), appends)...); err != nil {
			t.Fatal(err)
		}
		// Only the first log got appends during its sync.
		if n, want := held.Load(), int64(logs+1); n != want {
			t.Errorf("%d syncs for %d appends, want %d", n, len(appends), want)
		}
	})
}

func TestAFailedFlushIsNeverAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		held, release := s.holdSyncs(s.dir)
		a := []Appended{s.startAppend(s.create(1))}
		time.AfterFunc(time.Second, func() { release(errDisk) })
		if err := s.AwaitFlushed(t.Context(), a)[0]; !errors.Is(err, ErrStorage) {
			t.Errorf("acks=1: %v", err)
		}
		if err := s.AwaitReplicated(t.Context(), a)[0]; !errors.Is(err, ErrStorage) {
			t.Errorf("acks=all: %v", err)
		}
		if failure := s.awaitOffline(); !errors.Is(failure.Err, errDisk) || held.Load() != 1 {
			t.Errorf("%d syncs, and the directory failed with %v", held.Load(), failure.Err)
		}
	})
}

func TestATruncationDuringAFlushIsNoDiskFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		log, err := partlog.Open(filepath.Join(s.dir, "log"), partlog.Options{FS: s.disk})
		if err != nil {
			t.Fatal(err)
		}
		_, release := s.holdSyncs(s.dir)
		errs := make(chan error, 3)
		for i, step := range []func() error{log.Flush, func() error { return log.TruncateTo(1) }, log.Flush} {
			if _, err := log.AppendAsFollower(records(t, int64(i), 0, 1), 0); err != nil {
				t.Fatal(err)
			}
			go func() { errs <- step() }()
			synctest.Wait()
		}
		release(nil)
		if err := errors.Join(<-errs, <-errs, <-errs, log.Close()); err != nil {
			t.Fatal(err)
		}
	})
}

func TestASlowDirectoryIsLeftOutOfTheFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManagerWith(t, 2)
		s.set(fsm.BrokerResource(""), "log.flush.interval.messages", "1")
		f := newFetcher(s.fetchers, 2)
		f.lane = laneDurable
		slow := s.replicated(1)
		fast := fsm.PartitionID{Topic: slow.Topic, Partition: 1}
		s.write(&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: fast.Topic.Bytes(), PartitionId: 1, Replicas: []int32{1, 2}, Isr: []int32{1, 2}, Leader: 1,
		}}})
		resp := &kmsg.FetchResponse{SessionID: 1}
		for _, id := range []fsm.PartitionID{fast, slow} {
			s.change(id, &metadatav1.PartitionChange{Leader: new(int32(2))})
			p, err := s.partitions.get(id)
			if err != nil {
				t.Fatal(err)
			}
			f.add(p, 1)
			q := kmsg.NewFetchResponseTopicPartition()
			q.Partition, q.RecordBatches = id.Partition, records(t, 0, 1, 3)
			resp.Topics = append(resp.Topics,
				kmsg.FetchResponseTopic{TopicID: id.Topic, Partitions: []kmsg.FetchResponseTopicPartition{q}})
		}
		_, release := s.holdSyncs(s.dirs[s.where(slow)].Path)
		f.nextRound(time.Now())
		if err := f.handleResponse(resp); err != nil {
			t.Fatal(err)
		}
		f.awaitFlushes(t.Context())
		r := f.nextRound(time.Now())
		if len(r.items) != 1 || r.items[0].sent.ID != fast || len(r.forgotten) != 1 || r.next.IsZero() {
			t.Errorf("while one directory is slow: %+v", r)
		}
		release(nil)
		time.Sleep(time.Until(r.next))
		if r := f.nextRound(time.Now()); len(r.items) != 1 || r.items[0].sent.ID != slow || r.items[0].sent.Offset != 3 {
			t.Errorf("after its flush: %+v", r)
		}
	})
}
