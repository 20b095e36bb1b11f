package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// transact appends a record to the transaction of a producer, as the group coordinator does. It returns the offset.
func (s *testManager) transact(id fsm.PartitionID, producer int64, epoch int16) int64 {
	s.t.Helper()
	batch, err := recordbatch.Build([]recordbatch.Record{
		{Key: []byte("txn"), Value: []byte("v"), TimestampMs: time.Now().UnixMilli()},
	}, recordbatch.BuildOptions{
		Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{
			ID: producer, Epoch: epoch, BaseSequence: recordbatch.NoSequence,
		},
	})
	v, verifyErr := s.BeginVerification(id,
		partlog.TxnWrite{ProducerID: producer, ProducerEpoch: epoch, BaseSequence: recordbatch.NoSequence})
	a, appendErr := s.Append(id, batch,
		AppendOptions{LeaderEpoch: -1, Origin: partlog.OriginCoordinator, Verification: v.Confirmed(0)})
	if err := errors.Join(err, verifyErr, appendErr); err != nil {
		s.t.Fatal(err)
	}
	s.awaitDisk(a)
	return a.BaseOffset
}

// awaitDisk waits until the leader has flushed a write of a transaction.
func (s *testManager) awaitDisk(a Appended) {
	s.t.Helper()
	if err := s.AwaitFlushed(s.t.Context(), []Appended{a})[0]; err != nil {
		s.t.Fatal(err)
	}
}

// end appends a coordinator's marker in producer epoch 0.
func (s *testManager) end(id fsm.PartitionID, producer int64, commit bool) {
	s.t.Helper()
	part, _ := s.img.Partition(id)
	from := partlog.MarkerSource{PrepareOffset: s.open(id).log.EndOffset()}
	a, err := s.AppendMarker(id, recordbatch.Marker{ProducerID: producer, Commit: commit},
		MarkerOptions{part.LeaderEpoch, from})
	if err != nil {
		s.t.Fatal(err)
	}
	s.awaitDisk(a)
}

// replicate reports that broker 2 has the whole log.
func (s *testManager) replicate(id fsm.PartitionID) {
	log := s.open(id).log
	s.fetchAs2(id, log.StartOffset(), log.EndOffset(), 0)
}

func committedFetch(offset int64, ids ...fsm.PartitionID) FetchRequest {
	req := FetchRequest{ReplicaID: ConsumerReplicaID, ReadCommitted: true, MinBytes: 1, MaxBytes: 1 << 20}
	for _, id := range ids {
		req.Partitions = append(req.Partitions,
			FetchPartition{ID: id, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20})
	}
	return req
}

// summary formats the base offsets of the batches, the aborted transactions and the last stable offset.
func summary(res FetchResult) string {
	var offsets []int64
	for batch := range recordbatch.Split(res.Records) {
		h, _ := recordbatch.Parse(batch)
		offsets = append(offsets, h.BaseOffset)
	}
	return fmt.Sprint(offsets, res.Aborted, res.LastStableOffset, res.Err)
}

// I25: the marker releases the records only when it is replicated.
func TestReadCommittedStopsAtTheLastStableOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		id := s.replicated(1)
		s.transact(id, 7, 0)
		s.end(id, 7, true)
		time.Sleep(time.Second)
		begun := time.Now().UnixMilli()
		s.transact(id, 7, 0)
		s.transact(id, 7, 0)
		s.replicate(id)
		s.end(id, 7, false)
		for offset, want := range map[int64]string{0: "[0 1] [] 2 <nil>", 2: "[] [] 2 <nil>", 5: "[] [] 2 <nil>"} {
			if got := summary(s.Fetch(t.Context(), committedFetch(offset, id))[0]); got != want {
				t.Errorf("a fetch at %d returns %s, want %s", offset, got, want)
			}
		}
		for timestamp, want := range map[int64][2]int64{TimestampLatest: {4, 2}, TimestampMax: {2, -1}, begun: {2, -1}} {
			for i, committed := range []bool{false, true} {
				got, err := s.ListOffset(id,
					ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: timestamp, ReadCommitted: committed})
				if err != nil || got.Offset != want[i] {
					t.Errorf("timestamp %d, read_committed %t: offset %d, want %d: %v", timestamp, committed, got.Offset, want[i], err)
				}
			}
		}
		waiting := committedFetch(2, id)
		waiting.MaxWait = time.Minute
		time.AfterFunc(time.Second, func() { s.replicate(id) })
		if got := summary(s.Fetch(t.Context(), waiting)[0]); got != "[2 3 4] [{7 2}] 5 <nil>" ||
			time.Now().UnixMilli() != begun+1000 {
			t.Errorf("a waiting fetch returns %s after %d ms", got, time.Now().UnixMilli()-begun)
		}
		waiting.ReadCommitted = false
		if got := summary(s.Fetch(t.Context(), waiting)[0]); got != "[2 3 4] [] 5 <nil>" {
			t.Errorf("read_uncommitted returns %s", got)
		}
	})
}

func TestDeletingIntoAnOpenTransactionWakesItsConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		id := s.replicated(1)
		s.transact(id, 7, 0)
		s.transact(id, 7, 0)
		s.replicate(id)
		req, begun := committedFetch(0, id), time.Now()
		req.MaxWait = time.Minute
		time.AfterFunc(time.Second, func() {
			if _, err := s.open(id).deleteRecords(1); err != nil {
				t.Error(err)
			}
		})
		res := s.Fetch(t.Context(), req)[0]
		if !errors.Is(res.Err, ErrOffsetOutOfRange) || res.LastStableOffset != 1 || time.Since(begun) != time.Second {
			t.Errorf("got %s after %s", summary(res), time.Since(begun))
		}
	})
}

// limitedBuffers refuses requests once it has given away left bytes.
type limitedBuffers struct {
	heapBuffers
	left int
}

func (b *limitedBuffers) Get(_, most int) []byte {
	if most > b.left {
		return nil
	}
	b.left -= most
	return make([]byte, most)
}

func TestAbortedTransactionsCountAgainstTheFetchMemory(t *testing.T) {
	s := newTestManager(t)
	aborting, other := s.create(1), s.create(2)
	for range 10 {
		s.transact(aborting, 7, 0)
		s.end(aborting, 7, false)
	}
	s.open(aborting).flush()
	s.append(other)
	records := int(s.open(aborting).log.SizeBytes() + s.open(other).log.SizeBytes())
	for _, bytes := range []int{records, records + 10*abortedTxnBytes} {
		req := committedFetch(0, aborting, other)
		req.Buffers = &limitedBuffers{left: bytes}
		if res := s.Fetch(t.Context(), req); len(res[0].Aborted) != 10 || (len(res[1].Records) > 0) != (bytes > records) {
			t.Errorf("with %d bytes for %d bytes of records: %s and %s", bytes, records, summary(res[0]), summary(res[1]))
		}
	}
}

func TestAMarkerNeedsItsLeaderEpochAndItsReplication(t *testing.T) {
	b := newTestReplica(t)
	mark := func(leaderEpoch int32, from partlog.MarkerSource, want error) Appended {
		t.Helper()
		a, err := b.appendMarker(recordbatch.Marker{ProducerID: 7}, MarkerOptions{leaderEpoch, from})
		if !errors.Is(err, want) {
			t.Fatalf("a marker for leader epoch %d: %v, want %v", leaderEpoch, err, want)
		}
		return a
	}
	coordinator := partlog.MarkerSource{PrepareOffset: 10}
	mark(-1, partlog.MarkerSource{Operator: true}, ErrNotLeaderOrFollower)
	if _, err := b.beginVerification(partlog.TxnWrite{ProducerID: 7}); !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Errorf("a verification without a role: %v", err)
	}
	b.lead(5, 1, 2)
	mark(4, coordinator, ErrFencedLeaderEpoch)
	mark(-1, coordinator, ErrFencedLeaderEpoch)
	mark(6, coordinator, ErrUnknownLeaderEpoch)
	mark(-1, partlog.MarkerSource{Operator: true}, partlog.ErrInvalidTxnState)
	b.settings.MinInSyncReplicas = 3
	mark(5, coordinator, ErrNotEnoughReplicas)
	b.settings.MinInSyncReplicas, b.settings.MaxMessageBytes = 2, 1

	original, repeat := mark(5, coordinator, nil), mark(5, coordinator, nil)
	if done, _ := b.replicated(repeat); done || original.Duplicate || !repeat.Duplicate || b.log.EndOffset() != 1 {
		t.Fatalf("I28: the repeat is complete: %t, %+v", done, repeat)
	}
	b.runFlush()
	b.fetchAs(2, 1)
	if done, err := b.replicated(repeat); !done || err != nil {
		t.Errorf("after the original's replication: %t, %v", done, err)
	}
}

func TestALeaderReportsItsOpenTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		young, old, plain := s.create(1), s.replicated(2), s.create(3)
		s.transact(plain, 6, 0)
		s.end(plain, 6, true)
		s.transact(old, 7, 0)
		oldest := partlog.OpenTxn{ProducerID: 7, ProducerEpoch: 1, Started: time.UnixMilli(time.Now().UnixMilli())}
		time.Sleep(time.Minute)
		s.transact(young, 8, 0)
		s.transact(old, 9, 0)
		s.transact(old, 7, 1)
		check := func(lostMarkers int64) {
			t.Helper()
			open, stats := s.OpenTransactions(), s.Stats()
			if len(open) != 2 || open[0] != (OpenTransactions{old, "c", 2, oldest}) ||
				open[1].ID != young || s.open(plain).listed {
				t.Fatalf("got %+v", open)
			}
			if stats.OpenTransactions != 3 || stats.OldestTransaction != time.Minute || stats.LostMarkers != lostMarkers {
				t.Fatalf("got %+v", stats)
			}
		}
		check(1)
		s.restart()
		me := int32(1)
		s.change(old, &metadatav1.PartitionChange{Leader: &me})
		s.change(young, &metadatav1.PartitionChange{Leader: &me})
		check(0)
		s.remove(old)
		if open := s.OpenTransactions(); len(open) != 1 || open[0].ID != young {
			t.Errorf("after a deletion: %+v", open)
		}
	})
}

// Broker 2 copies a record and goes away before its transaction is aborted. Without that marker, the producer's next
// one would commit the record there (I25).
func TestAMarkerIsKeptWhileAReplicaIsAway(t *testing.T) {
	s, away := newTestManager(t), newTestReplica(t)
	id := s.replicated(1)
	s.change(id, &metadatav1.PartitionChange{Replicas: &metadatav1.BrokerIDs{Ids: []int32{1, 2}}})
	for key, value := range map[string]string{
		"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0", "min.insync.replicas": "1",
	} {
		s.set(fsm.TopicResource("b"), key, value)
	}
	leader := &testReplica{Partition: s.open(id)}
	leader.log.SetSegmentBytes(1)
	away.follow(1, leader.leaderEpoch)
	catchUp := func() {
		for range 20 {
			if err := away.fetchFrom(leader); err != nil {
				t.Fatal(err)
			}
			away.flush()
		}
	}
	hasMarker := func() bool {
		for range 3 {
			s.versions(id, 2)
			if len(leader.leader.isr.committed) > 1 {
				catchUp()
			}
			s.cleaner.cleanDirty(t.Context())
		}
		info, err := leader.log.Read(1, 1, 2, true)
		_, notMarker := recordbatch.ParseMarker(info.Records)
		return err == nil && notMarker == nil
	}
	s.transact(id, 7, 0)
	catchUp()
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
	s.end(id, 7, false)
	s.transact(id, 7, 0)
	s.end(id, 7, true)
	if !hasMarker() {
		t.Error("the marker was removed while broker 2 was away")
	}
	catchUp()
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1, 2}}})
	if hasMarker() {
		t.Error("the marker stays although all replicas are in sync")
	}
	away.lead(leader.leaderEpoch+1, 1)
	res := (&PartitionDriver{p: away.Partition}).ReadCommitted(committedFetch(0, id).Partitions[0])
	if !slices.Equal(res.Aborted, []partlog.AbortedTxn{{ProducerID: 7}}) || res.LastStableOffset != away.log.EndOffset() {
		t.Errorf("broker 2 returns %s as the leader", summary(res))
	}
}

func TestAFollowerDoesNotCompactUndecidedRecords(t *testing.T) {
	s := newTestManager(t)
	id := s.replicated(1)
	s.set(fsm.TopicResource("b"), "cleanup.policy", "compact")
	s.transact(id, 7, 0)
	s.replicate(id)
	s.end(id, 7, true)
	other := int32(2)
	s.change(id, &metadatav1.PartitionChange{Leader: &other})
	if _, policy, ok := s.open(id).cleanPolicy(s.img); !ok || policy.UpTo != 0 {
		t.Errorf("compaction may run (%t) up to offset %d, but the marker is not replicated", ok, policy.UpTo)
	}
}
