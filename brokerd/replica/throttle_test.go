package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// set writes a config of a resource.
func (s *testManager) set(resource fsm.ConfigResource, key, value string) {
	s.t.Helper()
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
		ResourceType: resource.Type, ResourceName: resource.Name, Key: key, Value: proto.String(value),
	}}})
}

// The leader cannot know whether a producer with acks=0 or acks=1 still has its records.
func TestAFollowerThatLacksUnreplicatedRecordsStaysOutOfTheISR(t *testing.T) {
	for acks, joins := range map[int16]bool{AcksNone: false, AcksLeader: false, AcksAll: true} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(epochZero)) // the time of the records
			s := newTestManager(t)
			id := s.replicated(1)
			s.set(fsm.TopicResource("b"), "min.insync.replicas", "2")
			if _, err := s.Append(id, records(t, 0, -1, 3), AppendOptions{Acks: acks, LeaderEpoch: -1}); err != nil {
				t.Fatal(err)
			}
			s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
			time.Sleep(10 * time.Second)
			p := s.open(id)
			b, _ := s.img.Broker(2)
			_, proposal := p.read(FetchPartition{ID: id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1},
				reader{replicaID: 2, replicaEpoch: b.Epoch, firstPass: true}, readLimit{})
			if (proposal != nil) != joins {
				t.Errorf("acks=%d: the follower at the high watermark gets the proposal %v", acks, proposal)
			}
		})
	}
}

// Both the leader and the follower throttle, except for replicas in the ISR.
func TestThrottledReplicasAreCopiedSlowly(t *testing.T) {
	s := newTestManager(t)
	id := s.replicated(1)
	s.append(id)
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}})
	sent := func() int { return len(s.fetchAs2(id, 0, 0, 0).Records) }
	for range 3 {
		if sent() == 0 {
			t.Fatal("throttled without a config")
		}
	}
	s.set(fsm.TopicResource("b"), "leader.replication.throttled.replicas", "0:1, 1:2")
	s.set(fsm.BrokerResource("1"), "leader.replication.throttled.rate", "1")
	if first, second := sent(), sent(); first == 0 || second == 0 {
		t.Error("a replica at the high watermark is throttled, although writes with acks=all may wait for it")
	}
	s.open(id).leader.high = s.open(id).log.EndOffset()
	if first, second := sent(), sent(); first == 0 || second != 0 {
		t.Errorf("at a byte a second %d bytes were sent, and at once %d more", first, second)
	}
	s.set(fsm.TopicResource("b"), "leader.replication.throttled.replicas", "1:1,0:2")
	if sent() == 0 {
		t.Error("a replica that is not named is throttled")
	}
	s.set(fsm.TopicResource("b"), "leader.replication.throttled.replicas", "*")
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{1, 2}}})
	if sent() == 0 {
		t.Error("a replica in the ISR is throttled")
	}

	s.set(fsm.TopicResource("b"), "follower.replication.throttled.replicas", "0:1")
	leader := int32(2)
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{2}}, Leader: &leader})
	p, err := s.partitions.get(id)
	if err != nil {
		t.Fatal(err)
	}
	f, now := newFetcher(s.fetchers, 2), time.Now()
	f.add(p, p.leaderEpoch)
	if r := f.nextRound(now); len(r.items) != 1 {
		t.Fatalf("%d partitions are due", len(r.items))
	}
	s.throttles.listedIn.set(1000)
	s.throttles.listedIn.record(3000, now)
	if r := f.nextRound(now); len(r.items) != 0 || r.next.Sub(now) != throttlePoll {
		t.Errorf("%d partitions are due, the next after %s", len(r.items), r.next.Sub(now))
	}
	if r := f.nextRound(now.Add(time.Second)); len(r.items) != 0 {
		t.Error("a partition is due after 1 s of a delay of 2 s")
	}
	s.change(id, &metadatav1.PartitionChange{Isr: &metadatav1.BrokerIDs{Ids: []int32{2, 1}}})
	if r := f.nextRound(now.Add(time.Second + throttlePoll)); len(r.items) != 1 {
		t.Error("the delay goes on in the ISR, so writes with acks=all wait for it")
	}
}

// The test also checks that one large transfer delays the next by at most 10 s.
func TestAThrottleKeepsItsRate(t *testing.T) {
	var throttled rateLimiter
	throttled.set(1000)
	now, copied := epochZero, 0
	for now.Before(epochZero.Add(time.Minute)) {
		if wait := throttled.delay(now); wait > 0 {
			now = now.Add(wait)
			continue
		}
		throttled.record(300, now)
		copied += 300
		now = now.Add(time.Millisecond)
	}
	if copied < 59_000 || copied > 62_000 {
		t.Errorf("%d bytes in a minute at 1000 a second", copied)
	}
	throttled.record(1<<30, now)
	if wait := throttled.delay(now); wait <= 8*time.Second || wait > throttleDebtMax {
		t.Errorf("waits for %s", wait)
	}
}
