package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// sessionTest is a leader with one partition, and an open session of its follower, broker 2.
type sessionTest struct {
	*testManager
	session *Session
	p       *Partition
}

func runSessionTest(t *testing.T, test func(t *testing.T, s sessionTest)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the timestamp of the test's records
		s := sessionTest{testManager: newTestManager(t)}
		s.replicated(1)
		s.p, s.session = s.partitions.all()[0], s.OpenSession(2)
		s.fetch(0)
		test(t, s)
		if s.session.Close(); len(s.p.waiters.followers) != 0 {
			t.Error("a closed session still watches the partition")
		}
	})
}

// fetch sends an incremental request, optionally with a new log end offset.
func (s sessionTest) fetch(offset ...int64) []FetchResult {
	b, _ := s.img.Broker(2)
	req := FetchRequest{ReplicaID: 2, ReplicaEpoch: b.Epoch, MaxWait: DefaultFetchWaitMax, MinBytes: 1, MaxBytes: 1 << 20}
	for _, end := range offset {
		req.Partitions = append(req.Partitions,
			FetchPartition{ID: s.p.id, Offset: end, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20})
	}
	s.session.Update(req.Partitions)
	return s.session.Fetch(s.t.Context(), req)
}

func TestASessionReadsOnlyChangedPartitions(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		if got := s.fetch(); len(got) != 0 || len(s.session.positions) != 0 {
			t.Fatalf("an idle partition was read: %+v", got)
		}
		start := time.Now()
		time.AfterFunc(time.Millisecond, func() { s.append(s.p.id) })
		if got := s.fetch(); len(got) != 1 || len(got[0].Records) == 0 || time.Since(start) != time.Millisecond {
			t.Fatalf("got %+v after %s, want the new records immediately", got, time.Since(start))
		}
		if got := s.fetch(3); len(got) != 1 || got[0].HighWatermark != 3 {
			t.Fatalf("got %+v, want high watermark 3", got)
		}
		s.append(s.p.id)
		s.session.Forget(s.p.id)
		if got := s.fetch(); len(got) != 0 {
			t.Fatalf("a forgotten partition was read: %+v", got)
		}
	})
}

func TestASessionNoticesISRAndLeaderChanges(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.change(s.p.id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
		if s.fetch(); !s.p.leader.isr.pending() {
			t.Error("the leader did not propose to add the idle follower again")
		}
		s.remove(s.p.id)
		if got := s.fetch(); len(got) != 1 || got[0].Err == nil || len(s.session.entries) != 0 {
			t.Errorf("got %+v, want an error that removes the partition from the session", got)
		}
	})
}

func TestAProposedFollowerIsReadAgainOnlyAfterARejection(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.change(s.p.id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
		s.fetch()
		if got := s.fetch(); len(got) != 0 || len(s.session.positions) != 0 {
			t.Fatalf("a partition was read while its proposal was pending: %+v", got)
		}
		s.p.proposalRejected(s.p.leader.pendingProposal())
		if s.fetch(); !s.p.leader.isr.pending() {
			t.Error("the leader did not propose the follower again")
		}
	})
}

func TestSessionsAreLimited(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		var last *Session
		for range sessionsPerFollowerMax - 1 {
			last = s.OpenSession(2)
		}
		if s.OpenSession(2) != nil || s.OpenSession(99) != nil {
			t.Error("opened a session above the limit or for an unknown broker")
		}
		if last.Close(); s.OpenSession(2) == nil {
			t.Error("a closed session still counts")
		}
	})
}

func TestAFollowerSendsOnlyChangedPositions(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.change(s.p.id, &metadatav1.PartitionChange{Leader: new(int32(2))})
		f := newFetcher(s.fetchers, 2)
		// exchange checks the next request and delivers a response with the given session id.
		exchange := func(name string, items, forgotten int, session int32, partitions ...kmsg.FetchResponseTopicPartition) {
			t.Helper()
			if r := f.nextRound(time.Now()); len(r.items) != items || len(r.forgotten) != forgotten {
				t.Fatalf("%s: got %+v, want %d positions and %d forgotten partitions", name, r, items, forgotten)
			}
			topics := []kmsg.FetchResponseTopic{{TopicID: s.p.id.Topic, Partitions: partitions}}
			if err := f.handleResponse(&kmsg.FetchResponse{SessionID: session, Topics: topics}); err != nil {
				t.Fatal(err)
			}
		}
		appended, failed := kmsg.NewFetchResponseTopicPartition(), kmsg.NewFetchResponseTopicPartition()
		appended.RecordBatches, failed.ErrorCode = records(t, 0, 0, 3), kerr.UnknownLeaderEpoch.Code
		f.add(s.p, s.p.leaderEpoch)
		exchange("first request", 1, 0, 0)
		exchange("leader without sessions", 1, 0, 1)
		exchange("no change", 0, 0, 1, appended)
		exchange("after records", 1, 0, 1, failed)
		exchange("during the backoff", 0, 1, 1)
		time.Sleep(time.Millisecond) // producers wait for this after a change of the leader epoch
		exchange("after the backoff", 1, 0, 1, failed)
		time.Sleep(time.Millisecond)
		exchange("during the longer backoff", 0, 1, 1)
		time.Sleep(time.Millisecond)
		exchange("after the longer backoff", 1, 0, 1, failed)
		time.Sleep(partitionBackoffMax)
		exchange("backoff between two requests", 1, 0, 1)
		f.remove(fsm.PartitionID{Topic: s.p.id.Topic})
		exchange("removed", 0, 1, 1)
	})
}

func TestOnlyAReplicaThatMayBeTheNextLeaderHoldsAnAppend(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		elect := func(id int32) { s.change(s.p.id, &metadatav1.PartitionChange{Leader: &id}) }
		want := func(why string, want error, wait time.Duration) {
			t.Helper()
			begun := time.Now()
			_, err := s.Append(s.p.id, records(t, 0, -1, 1),
				AppendOptions{LeaderEpoch: -1, AwaitRoleUntil: begun.Add(time.Second)})
			if !errors.Is(err, want) || time.Since(begun) != wait {
				t.Errorf("%s: got %v after %s, want %v after %s", why, err, time.Since(begun), want, wait)
			}
		}
		elect(2)
		want("it has handed over", ErrNotLeaderOrFollower, 0)
		elect(noLeader)
		want("it is not elected", ErrNotLeaderOrFollower, time.Second)
		time.AfterFunc(3*time.Millisecond, func() { elect(1) })
		want("it is elected", nil, 3*time.Millisecond)
		synctest.Wait()
	})
}

func TestBusyPartitionsTakeTurnsInASession(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		second := fsm.PartitionID{Topic: s.p.id.Topic, Partition: 1}
		s.write(&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: second.Topic.Bytes(), PartitionId: 1, Replicas: []int32{1, 2}, Isr: []int32{1, 2}, Leader: 1,
		}}})
		s.session.Update([]FetchPartition{{ID: second, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}})
		s.append(s.p.id)
		s.append(second)
		b, _ := s.img.Broker(2)
		served := map[fsm.PartitionID]int{}
		for range 4 {
			for _, res := range s.session.Fetch(t.Context(),
				FetchRequest{ReplicaID: 2, ReplicaEpoch: b.Epoch, MinBytes: 1, MaxBytes: 1}) {
				served[res.ID] += min(len(res.Records), 1)
			}
		}
		if served[s.p.id] != 2 || served[second] != 2 {
			t.Errorf("responses with records: %v, want 2 for each partition", served)
		}
	})
}

func TestASessionWatchesAPartitionThatOpensDuringTheFetch(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		id := fsm.PartitionID{Topic: fsm.UUID{15: 2}}
		s.session.Update([]FetchPartition{{ID: id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}})
		partition := &metadatav1.Partition{TopicId: id.Topic.Bytes(), Replicas: []int32{1, 2}, Isr: []int32{1, 2}, Leader: 1}
		s.write(
			&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "late", TopicId: id.Topic.Bytes()}}},
			&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: partition}},
		)
		s.fetch()
		s.append(id)
		if got := s.fetch(); len(got) != 1 || len(got[0].Records) == 0 {
			t.Fatalf("got %+v, want the new records", got)
		}
	})
}

func TestAForgedBrokerEpochDoesNotLockOutTheFollower(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.append(s.p.id)
		forged := FetchPartition{ID: s.p.id, Offset: 3, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
		s.Fetch(t.Context(), FetchRequest{ReplicaID: 2, ReplicaEpoch: 1 << 62, Partitions: []FetchPartition{forged}})
		if got := s.fetch(); len(got) != 1 || got[0].Err != nil || got[0].HighWatermark != 0 {
			t.Fatalf("got %+v, want no error and high watermark 0", got)
		}
	})
}
