package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

var testPartition = fsm.PartitionID{Topic: fsm.UUID{15: 1}, Partition: 0}

// testReplica is one partition whose time and metadata the test controls.
type testReplica struct {
	*Partition
	t      *testing.T
	now    time.Time
	active map[int32]bool
	epoch  int32 // partition epoch of the last registration
}

func newTestReplica(t *testing.T) *testReplica {
	t.Helper()
	log, err := partlog.Open(t.TempDir(), partlog.Options{TopicID: testPartition.Topic})
	if err != nil {
		t.Fatal(err)
	}
	b := &testReplica{Partition: newPartition(testPartition,
		"t", log, 0), t: t, now: epochZero, active: map[int32]bool{1: true, 2: true, 3: true}}
	b.newView = func(s topicconfig.Settings) view {
		return view{now: b.now, lag: DefaultLagMax, minISR: int(s.MinInSyncReplicas), member: func(id int32) (int64, bool) {
			return 10 + int64(id), b.active[id]
		}}
	}
	t.Cleanup(func() {
		if err := b.close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// registration returns the partition's metadata with the given leader and ISR.
func (b *testReplica) registration(leader, leaderEpoch int32, isr ...int32) registration {
	b.epoch++
	replicas := []int32{1, 2, 3}
	if len(isr) == 0 {
		replicas, isr = []int32{1}, []int32{1}
	}
	return registration{
		Partition: fsm.Partition{Replicas: replicas, ISR: isr, Leader: leader, LeaderEpoch: leaderEpoch, PartitionEpoch: b.epoch},
		settings: &topicconfig.Settings{
			MaxMessageBytes: 1 << 20, MinInSyncReplicas: 1, TimestampAfterMax: time.Hour, TimestampBeforeMax: -1,
		}, self: 1,
	}
}

func (b *testReplica) lead(leaderEpoch int32, isr ...int32) {
	b.t.Helper()
	if err := b.becomeLeader(b.registration(1, leaderEpoch, isr...)); err != nil {
		b.t.Fatal(err)
	}
}

func (b *testReplica) follow(leader, leaderEpoch int32) {
	b.t.Helper()
	if _, err := b.becomeFollower(b.registration(leader, leaderEpoch, 1, 2, 3)); err != nil {
		b.t.Fatal(err)
	}
}

func records(t *testing.T, base int64, epoch int32, n int) []byte {
	t.Helper()
	list := make([]recordbatch.Record, n)
	for i := range list {
		list[i] = recordbatch.Record{Value: fmt.Appendf(nil, "%d/%d", epoch, base+int64(i)), TimestampMs: epochZero.UnixMilli()}
	}
	b, err := recordbatch.Build(list, recordbatch.BuildOptions{BaseOffset: base, LeaderEpoch: epoch})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *testReplica) mustAppend(n int) Appended {
	b.t.Helper()
	a, err := b.append(records(b.t, 0, -1, n), AppendOptions{Acks: AcksAll, LeaderEpoch: -1})
	if err != nil {
		b.t.Fatal(err)
	}
	return a
}

func (b *testReplica) fetchAs(follower int32, offset int64) FetchResult {
	f := FetchPartition{ID: testPartition, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}
	res, _ := b.read(f, reader{replicaID: follower, replicaEpoch: 10 + int64(follower), firstPass: true},
		readLimit{bytes: 1 << 20, atLeastOne: true})
	return res
}

func TestOnlyTheLeaderOfTheEpochAppends(t *testing.T) {
	b := newTestReplica(t)
	if _, err := b.append(records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Fatalf("before any role: %v", err)
	}
	b.lead(5, 1, 2, 3)
	for epoch, want := range map[int32]error{4: ErrFencedLeaderEpoch, 6: ErrUnknownLeaderEpoch, 5: nil, -1: nil} {
		if _, err := b.append(records(t, 0, -1, 1), AppendOptions{LeaderEpoch: epoch}); !errors.Is(err, want) {
			t.Errorf("I14: append in leader epoch %d: %v, want %v", epoch, err, want)
		}
	}
	b.follow(2, 6)
	for epoch, want := range map[int32]error{5: ErrFencedLeaderEpoch, 6: ErrNotLeaderOrFollower, 7: ErrUnknownLeaderEpoch} {
		if _, err := b.append(records(t, 0, -1, 1), AppendOptions{LeaderEpoch: epoch}); !errors.Is(err, want) {
			t.Errorf("the epoch must be checked before the leadership: append in %d: %v, want %v", epoch, err, want)
		}
	}
}

// The log must use the records' timestamps even if the batch header has none, as with sarama before 1.44.
func TestTheLogHasTheTimesOfTheRecords(t *testing.T) {
	b := newTestReplica(t)
	b.lead(1)
	batch := records(t, 0, -1, 2)
	recordbatch.SetMaxTimestamp(batch, -1)
	if _, err := b.append(batch, AppendOptions{Acks: AcksAll, LeaderEpoch: -1}); err != nil {
		t.Fatal(err)
	}
	b.runFlush()
	h, err := recordbatch.Parse(b.fetchAs(ConsumerReplicaID, 0).Records)
	if err != nil || h.MaxTimestamp != epochZero.UnixMilli() {
		t.Errorf("the newest time is %d, want %d: %v", h.MaxTimestamp, epochZero.UnixMilli(), err)
	}
	b.now = epochZero.Add(-time.Hour - time.Millisecond)
	if _, err := b.append(records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err,
		recordbatch.ErrInvalidTimestamp) || len(recordbatch.Refused(err)) != 1 {
		t.Errorf("a record from the future: %v", err)
	}
}

func TestALeaderEpochThatTheLogHasSeenIsRefused(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2, 3)
	b.mustAppend(1)
	again := newTestReplica(t)
	if err := again.log.AssignEpoch(5, 0); err != nil {
		t.Fatal(err)
	}
	for _, epoch := range []int32{4, 5} {
		if err := again.becomeLeader(again.registration(1, epoch, 1, 2, 3)); !errors.Is(err, ErrLeaderEpochNotAbove) {
			t.Fatalf("I14: lead in epoch %d over a log with 5: %v", epoch, err)
		}
		_, err := again.append(records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1})
		if !errors.Is(err, ErrNotLeaderOrFollower) {
			t.Fatalf("append after a refused role: %v", err)
		}
	}
	again.lead(6, 1, 2, 3)
	again.mustAppend(1)
}

func TestOldMetadataIsIgnored(t *testing.T) {
	b := newTestReplica(t)
	old := b.registration(2, 4, 1, 2, 3)
	b.lead(5, 1, 2, 3)
	if _, err := b.becomeFollower(old); err != nil {
		t.Fatal(err)
	}
	b.mustAppend(1)
}

// The metadata can overtake the controller's response. Here it has added broker 2 to the ISR again.
func TestAnOldResponseToAProposalIsIgnored(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1)
	old := b.epoch
	b.lead(5, 1, 2)
	b.proposalAccepted(isrProposal{}, []int32{1}, 5, old)
	if !b.leader.isr.has(2) || b.partitionEpoch != b.epoch {
		t.Fatalf("the ISR is %+v at partition epoch %d, want broker 2 in it at %d", b.leader.isr, b.partitionEpoch, b.epoch)
	}
}

func TestAcksAllWaitsForTheISR(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2)
	a := b.mustAppend(3)
	if decided, _ := b.replicated(a); decided {
		t.Fatal("I13: decided before broker 2 has the records")
	}
	b.fetchAs(2, 3)
	if decided, err := b.replicated(a); !decided || err != nil {
		t.Fatalf("decided %v, %v", decided, err)
	}
}

func TestTheISRMayShrinkAfterTheAppend(t *testing.T) {
	b := newTestReplica(t)
	r := b.registration(1, 5, 1, 2)
	r.settings.MinInSyncReplicas = 2
	if err := b.becomeLeader(r); err != nil {
		t.Fatal(err)
	}
	a := b.mustAppend(3)
	b.fetchAs(2, 3)
	smaller := b.registration(1, 5, 1)
	smaller.settings.MinInSyncReplicas = 2
	if err := b.becomeLeader(smaller); err != nil {
		t.Fatal(err)
	}
	if decided, err := b.replicated(a); !decided || !errors.Is(err, ErrNotEnoughReplicasAfterAppend) {
		t.Fatalf("I13: decided %v, %v", decided, err)
	}
	if _, err := b.append(records(t, 0, -1, 1),
		AppendOptions{Acks: AcksAll, LeaderEpoch: -1}); !errors.Is(err, ErrNotEnoughReplicas) {
		t.Fatalf("acks=all with an ISR of one: %v", err)
	}
	if _, err := b.append(records(t, 0, -1, 1), AppendOptions{Acks: AcksLeader, LeaderEpoch: -1}); err != nil {
		t.Fatalf("acks=1 with an ISR of one: %v", err)
	}
}

func TestARoleChangeWakesWaiters(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2)
	a := b.mustAppend(1)
	w := newWaiter()
	b.addWaiter(w, highWatermarkMoved)
	b.follow(2, 6)
	select {
	case <-w.wake:
	default:
		t.Fatal("the waiter was not woken")
	}
	if decided, err := b.replicated(a); !decided || !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Fatalf("decided %v, %v", decided, err)
	}
}

func TestWaitersAreBounded(t *testing.T) {
	var l waitList
	for range waitersMax {
		if !l.add(newWaiter(), highWatermarkMoved) {
			t.Fatal("I20: refused below the bound")
		}
	}
	if l.add(newWaiter(), logChanged) {
		t.Fatal("I20: no bound")
	}
}

func TestConsumersReadToTheHighWatermarkFollowersToTheEnd(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2)
	b.mustAppend(2)
	if res := b.fetchAs(ConsumerReplicaID, 0); len(res.Records) != 0 || res.HighWatermark != 0 {
		t.Fatalf("a consumer got %d bytes at high watermark %d", len(res.Records), res.HighWatermark)
	}
	if res := b.fetchAs(2, 0); len(res.Records) == 0 {
		t.Fatal("a follower got nothing")
	}
	b.fetchAs(2, 2)
	if res := b.fetchAs(ConsumerReplicaID, 1); len(res.Records) == 0 || res.HighWatermark != 2 {
		t.Fatalf("a consumer got %d bytes at high watermark %d", len(res.Records), res.HighWatermark)
	}
	if res := b.fetchAs(ConsumerReplicaID, 3); !errors.Is(res.Err, ErrOffsetOutOfRange) || res.LogStartOffset != 0 {
		t.Fatalf("beyond the end: %+v", res)
	}
	if res := b.fetchAs(4, 0); !errors.Is(res.Err, ErrNotLeaderOrFollower) {
		t.Fatalf("a stranger's fetch: %v", res.Err)
	}
}

func TestANewLeaderDoesNotKnowTheLatestOffset(t *testing.T) {
	b := newTestReplica(t)
	b.follow(2, 4)
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 4, records: records(t, 0, 4, 3), high: 1, logStart: 0}); err != nil {
		t.Fatal(err)
	}
	for _, epoch := range []int32{5, 6} {
		b.lead(epoch, 1, 2)
		_, err := b.listOffset(ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: TimestampLatest})
		if !errors.Is(err, ErrOffsetNotAvailable) {
			t.Fatalf("latest offset with the high watermark below the start of epoch 5 (KIP-207): %v", err)
		}
	}
	if res, err := b.listOffset(ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: TimestampEarliest}); err != nil ||
		res.Offset != 0 {
		t.Fatalf("earliest: %+v, %v", res, err)
	}
	b.fetchAs(2, 3)
	if res, err := b.listOffset(ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: TimestampLatest}); err != nil ||
		res.Offset != 3 || res.LeaderEpoch != 6 {
		t.Fatalf("latest: %+v, %v", res, err)
	}
}

func TestALeaderThatStaysKnowsTheLatestOffset(t *testing.T) {
	for _, c := range []struct {
		topic string
		epoch int32
		want  error
	}{{"t", 6, nil}, {"t", 7, ErrOffsetNotAvailable}, {fsm.OffsetsTopic, 6, ErrOffsetNotAvailable}} {
		b := newTestReplica(t)
		b.topic = c.topic
		b.lead(5, 1, 2)
		b.mustAppend(3)
		b.lead(c.epoch, 1, 2)
		res, err := b.listOffset(ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: TimestampLatest})
		if !errors.Is(err, c.want) || res.Offset != 0 {
			t.Errorf("%+v: got %+v, %v", c, res, err)
		}
	}
}

// Replica 1 gains two others, with min.insync.replicas=2.
func TestAddedReplicasCountOnceTheMoveMayHaveCompleted(t *testing.T) {
	b := newTestReplica(t)
	r := b.registration(1, 5, 1)
	r.Adding, r.settings.MinInSyncReplicas = []int32{2, 3}, 2
	want := func(when string, required int) {
		t.Helper()
		if got := b.leader.effectiveMinISR(b.view()); got != required {
			t.Errorf("%s: %d replicas are required, want %d", when, got, required)
		}
	}
	if err := b.becomeLeader(r); err != nil {
		t.Fatal(err)
	}
	want("while both copy", 1)
	r.ISR, r.PartitionEpoch = []int32{1, 2}, r.PartitionEpoch+1
	b.proposalAccepted(isrProposal{}, r.ISR, 5, r.PartitionEpoch)
	want("after the response to a proposal", 2)
	b.updateRegistration(r)
	want("when the metadata shows that the move still runs", 1)
}

func TestAFollowerIgnoresResponsesOfOtherEpochs(t *testing.T) {
	b := newTestReplica(t)
	b.follow(2, 4)
	b.follow(3, 5)
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 4, records: records(t, 0, 4, 3), high: 3}); !errors.Is(err,
		errNotFollowing) {
		t.Fatalf("I14: response from the previous leader: %v", err)
	}
	b.lead(6, 1, 2)
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 5, records: records(t, 0, 5, 3), high: 3}); !errors.Is(err,
		errNotFollowing) {
		t.Fatalf("I14: response after the election: %v", err)
	}
	if b.log.EndOffset() != 0 {
		t.Fatalf("log ends at %d", b.log.EndOffset())
	}
}

func TestAFollowerOfAnEmptyLeadershipDoesNotDiverge(t *testing.T) {
	b := newTestReplica(t)
	b.follow(2, 4)
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 4, records: records(t, 0, 4, 3), high: 3}); err != nil {
		t.Fatal(err)
	}
	b.lead(5, 1, 2, 3) // and appends nothing
	b.follow(3, 6)
	pos, err := b.position(6)
	if err != nil || pos.LastFetchedEpoch != 4 || pos.Offset != 3 {
		t.Fatalf("position %+v, %v; the last record is of leader epoch 4", pos, err)
	}
}

func TestAFollowerRestartsAtTheLeadersStartOffset(t *testing.T) {
	b := newTestReplica(t)
	b.follow(2, 4)
	cut, err := b.applyFetch(fetchedData{leaderEpoch: 4, outOfRange: true, logStart: 100, high: 150})
	if err != nil || cut.to != 100 || b.log.StartOffset() != 100 || b.log.EndOffset() != 100 || b.highWatermark() != 100 {
		t.Fatalf("%+v, %v: log %d to %d, high watermark %d",
			cut, err, b.log.StartOffset(), b.log.EndOffset(), b.highWatermark())
	}
	if _, err := b.applyFetch(fetchedData{leaderEpoch: 4, records: records(t,
		100, 4, 5), high: 150, logStart: 103}); err != nil {
		t.Fatal(err)
	}
	if b.log.StartOffset() != 103 || b.highWatermark() != 105 {
		t.Fatalf("log starts at %d, high watermark %d", b.log.StartOffset(), b.highWatermark())
	}
}
