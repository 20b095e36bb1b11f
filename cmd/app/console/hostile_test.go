package console

import (
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has clients of the cluster that attack the console. Tests that count allocations must not be parallel.

func allocatedBy(do func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestLagInSecondsDoesNotUnpackAWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		producer := s.cluster.Client(kgo.ProducerBatchCompression(kgo.GzipCompression()), kgo.ProducerBatchMaxBytes(64<<20))
		record := &kgo.Record{Topic: "orders", Value: make([]byte, 40<<20), Timestamp: time.Now().Add(-3 * time.Hour)}
		if err := producer.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		s.commitOffset("billing", record.Offset)
		if n := allocatedBy(func() { s.await("/groups/billing", "Lag in time 3h") }); n > uint64(len(record.Value)) {
			t.Errorf("the page has allocated %d MiB", n>>20)
		}
	})
}

// join makes a stable classic group with one member.
func (s *site) join(group string, subscription kmsg.ConsumerMemberMetadata, assignment kmsg.ConsumerMemberAssignment) {
	s.t.Helper()
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.InstanceID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = group, new("one"), "consumer", 600_000, 10_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	joined, err := req.RequestWith(s.t.Context(), s.kafka)
	if err != nil || joined.ErrorCode != 0 {
		s.t.Fatal(err, kerr.ErrorForCode(joined.ErrorCode))
	}
	synced, err := (&kmsg.SyncGroupRequest{
		Group: group, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: req.InstanceID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	}).RequestWith(s.t.Context(), s.kafka)
	if err != nil || synced.ErrorCode != 0 {
		s.t.Fatal(err, kerr.ErrorForCode(synced.ErrorCode))
	}
}

func TestInventedSubscriptionsDoNotHideOtherGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		s.commitOffset("billing", 1)
		for _, group := range []string{"a", "b", "c"} {
			var subscription kmsg.ConsumerMemberMetadata
			for n := range int64(70_000) { // together more than a broker accepts in one request
				subscription.Topics = append(subscription.Topics, group+strconv.FormatInt(n, 36))
			}
			s.join(group, subscription, kmsg.ConsumerMemberAssignment{})
		}
		time.Sleep(3 * time.Second) // the last sample expires
		if r := s.get("/groups?format=json"); r.Status != 200 || !strings.Contains(r.Body, `"lag": 2,`) {
			t.Errorf("status %d: %.500s", r.Status, r.Body)
		}
	})
}

func TestRepeatedTopicInAnAssignmentCostsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		s.commitOffset("billing", 1)
		var assignment kmsg.ConsumerMemberAssignment
		for n := range int32(10_000) {
			assignment.Topics = append(assignment.Topics,
				kmsg.ConsumerMemberAssignmentTopic{Topic: "orders", Partitions: []int32{5_000 - n}})
		}
		s.join("billing", kmsg.ConsumerMemberMetadata{}, assignment)
		if n := allocatedBy(func() { s.await("/groups/billing", "Lag 2 records") }); n > 50<<20 {
			t.Errorf("the page has allocated %d MiB", n>>20)
		}
	})
}

func TestNoTransactionalIDBecomesAFlag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		const id = "--bootstrap-server=example.com:9092" // it would receive the operator's password
		producer := s.cluster.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		s.await("/transactions/"+id, "skiff txn describe -- "+id)
		s.lacks(s.await("/transactions", "skiff txn list --state Ongoing"), "skiff txn describe")
	})
}
