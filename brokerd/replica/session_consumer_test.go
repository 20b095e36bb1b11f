package replica

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// consumerTest is a leader of three empty partitions without followers, and a consumer's session with all of them.
type consumerTest struct {
	*testManager
	session *Session
	ids     []fsm.PartitionID
	req     FetchRequest
}

func runConsumerTest(t *testing.T, test func(t *testing.T, s *consumerTest)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the timestamp of the test's records
		s := &consumerTest{testManager: newTestManager(t)}
		s.req = FetchRequest{ReplicaID: ConsumerReplicaID, MaxWait: 100 * time.Millisecond, MinBytes: 1, MaxBytes: 1 << 20}
		s.session = s.OpenSession(ConsumerReplicaID)
		for topic := range byte(3) {
			s.ids = append(s.ids, s.create(topic+1))
			s.seek(int(topic), 0)
		}
		s.want("the first response", 0, 1, 2)
		test(t, s)
		s.session.Close()
		for _, p := range s.partitions.all() {
			if len(p.waiters.consumers) != 0 {
				t.Errorf("a closed session still watches %s", p.name())
			}
		}
	})
}

func (s *consumerTest) seek(partition int, offset int64) {
	s.session.Update([]FetchPartition{
		{ID: s.ids[partition], Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20},
	})
}

// want fetches, and checks which partitions have a result.
func (s *consumerTest) want(when string, partitions ...int) []FetchResult {
	s.t.Helper()
	results := s.session.Fetch(s.t.Context(), s.req)
	var got []int
	for _, res := range results {
		got = append(got, slices.Index(s.ids, res.ID))
	}
	if slices.Sort(got); !slices.Equal(got, partitions) {
		s.t.Fatalf("%s: results for partitions %v, want %v", when, got, partitions)
	}
	return results
}

func TestAConsumerSessionReadsOnlyChangedPartitions(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		if s.want("no change"); len(s.session.positions) != 0 {
			t.Fatalf("idle partitions were read: %v", s.session.positions)
		}
		start := time.Now()
		time.AfterFunc(time.Millisecond, func() { s.append(s.ids[1]) })
		got := s.want("new records", 1)
		if len(got[0].Records) == 0 || time.Since(start) != time.Millisecond || len(s.session.positions) != 1 {
			t.Fatalf("got %+v after %s and %d reads, want the records at once and one read",
				got, time.Since(start), len(s.session.positions))
		}
		s.want("the consumer has not moved", 1)
		s.seek(1, 3)
		s.want("the consumer is at the end")
		if err := s.DeleteRecords(t.Context(), []RecordDeletion{{ID: s.ids[1], Offset: 3}})[0].Err; err != nil {
			t.Fatal(err)
		}
		s.want("a new log start offset", 1)
		s.session.Resend()
		s.want("after a lost response", 0, 1, 2)
		s.append(s.ids[2])
		s.session.Forget(s.ids[2])
		s.want("a forgotten partition")
	})
}

func TestAConsumerSessionWaitsForTheLastStableOffset(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		s.req.ReadCommitted = true
		v, err := s.BeginVerification(s.ids[0], partlog.TxnWrite{ProducerID: 7})
		batch, buildErr := recordbatch.Build([]recordbatch.Record{{TimestampMs: epochZero.UnixMilli()}},
			recordbatch.BuildOptions{Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 7}})
		a, appendErr := s.Append(s.ids[0], batch, AppendOptions{LeaderEpoch: -1, Verification: v.Confirmed(3)})
		if err := errors.Join(err, buildErr, appendErr); err != nil {
			t.Fatal(err)
		}
		s.awaitDisk(a)
		if got := s.want("a new high watermark", 0); len(got[0].Records) > 0 {
			t.Fatal("I25: got the records of an open transaction")
		}
		s.want("the transaction is still open")
		start := time.Now()
		time.AfterFunc(time.Millisecond, func() {
			_, err := s.AppendMarker(s.ids[0], recordbatch.Marker{ProducerID: 7, CoordinatorEpoch: 3}, MarkerOptions{})
			if err != nil {
				t.Error(err)
			}
		})
		if got := s.want("the transaction is aborted", 0); len(got[0].Aborted) != 1 || time.Since(start) != time.Millisecond {
			t.Fatalf("got %+v after %s, want the aborted transaction at once", got, time.Since(start))
		}
	})
}

func TestAConsumerSessionRepeatsAnErrorUntilItEnds(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		s.seek(0, 3)
		for range 2 {
			if got := s.want("beyond the log end", 0); !errors.Is(got[0].Err, ErrOffsetOutOfRange) {
				t.Fatalf("got %+v", got)
			}
		}
		s.seek(0, 0)
		if got := s.want("after the error", 0); got[0].Err != nil {
			t.Fatal(got[0].Err)
		}
		s.want("no change")
		s.remove(s.ids[2])
		if got := s.want("a deleted topic", 2); got[0].Err == nil {
			t.Fatalf("got %+v", got)
		}
	})
}

func TestAConsumerSessionWatchesAReplicaThatIsOpenedAgain(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		s.registerBroker2()
		for _, broker := range []int32{2, 1} {
			only := &metadatav1.BrokerIDs{Ids: []int32{broker}}
			s.change(s.ids[0], &metadatav1.PartitionChange{Replicas: only, Isr: only, Leader: &broker})
		}
		s.want("the replica has left and returned")
		s.append(s.ids[0])
		s.want("new records", 0)
	})
}

func TestBusyPartitionsTakeTurnsInAConsumerSession(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		for _, id := range s.ids {
			s.append(id)
		}
		s.req.MaxBytes = 1
		s.want("new high watermarks", 0, 1, 2)
		for _, next := range []int{1, 2, 0, 1} {
			s.want("room for one batch", next)
		}
	})
}

// A throttled consumer can send requests for which nothing is read.
func TestForgottenPartitionsLeaveAConsumerSessionWithoutAFetch(t *testing.T) {
	runConsumerTest(t, func(t *testing.T, s *consumerTest) {
		for range 100 {
			s.session.Forget(s.ids[0])
			s.seek(0, 0)
		}
		if len(s.session.active) != 1 {
			t.Errorf("I20: %d active entries for one partition", len(s.session.active))
		}
	})
}
