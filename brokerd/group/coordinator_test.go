package group

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// within runs a test in a synctest bubble, with a coordinator that leads the only partition.
func within(t *testing.T, test func(t *testing.T, c *Coordinator, l *fakeLog)) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLog()
		c := New(Config{NodeID: 1, Replicas: l, Logger: hclog.NewNullLogger()})
		defer c.Close()
		c.shards.Lead(fsm.UUID{1}, 1, map[int32]int32{0: 1})
		synctest.Wait()
		test(t, c, l)
	})
}

// commit commits an offset for foo-0 and returns the error in the response.
func commit(t *testing.T, c *Coordinator, group string, offset int64) *kerr.Error {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = 8, group, -1
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset = offset
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "foo", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	resp := c.Handle(t.Context(), group, machine.Call{Request: req}).(*kmsg.OffsetCommitResponse)
	return refusal(resp.Topics[0].Partitions[0].ErrorCode)
}

// committed returns the committed offset of foo-0, or -1.
func committed(t *testing.T, c *Coordinator, group string) (int64, *kerr.Error) {
	t.Helper()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Groups = 8, []kmsg.OffsetFetchRequestGroup{
		{Group: group, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "foo", Partitions: []int32{0}}}},
	}
	g := c.Handle(t.Context(), group, machine.Call{Request: req}).(*kmsg.OffsetFetchResponse).Groups[0]
	if g.ErrorCode != 0 {
		return -1, refusal(g.ErrorCode)
	}
	return g.Topics[0].Partitions[0].Offset, nil
}

// Otherwise the group would skip the first records of a re-created topic. sarama can send a retention time.
func TestAnOffsetWithItsOwnRetentionBelongsToOneTopic(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		deleted, recreated := [16]byte{1}, [16]byte{2}
		c.Handle(t.Context(), "g", machine.Call{Request: &kmsg.OffsetCommitRequest{
			Version: 2, Group: "g", Generation: -1, RetentionTimeMillis: 60_000,
			Topics: []kmsg.OffsetCommitRequestTopic{
				{Topic: "foo", TopicID: deleted, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 77}}},
			},
		}})
		for id, want := range map[[16]byte]int64{deleted: 77, recreated: -1} {
			resp := c.Handle(t.Context(),
				"g", machine.Call{Request: &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{
					{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "foo", TopicID: id, Partitions: []int32{0}}}},
				}}}).(*kmsg.OffsetFetchResponse)
			if got := resp.Groups[0].Topics[0].Partitions[0].Offset; got != want {
				t.Errorf("topic %x is at %d, want %d", id, got, want)
			}
		}
	})
}

func refusal(code int16) *kerr.Error {
	err, _ := kerr.ErrorForCode(code).(*kerr.Error) //nolint:errorlint // kerr returns nothing else
	return err
}

func wantOffset(t *testing.T, c *Coordinator, group string, want int64) {
	t.Helper()
	if got, err := committed(t, c, group); got != want || err != nil {
		t.Errorf("%s is at %d, %v, want %d", group, got, err, want)
	}
}

// I23: until a commit is replicated, OffsetFetch returns the previous offset. Heartbeats do not wait for it.
func TestACommitIsVisibleOnlyBelowTheHighWatermark(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		if err := commit(t, c, "g", 5); err != nil {
			t.Fatal(err)
		}
		l.change(func() { l.held = true })
		begun := time.Now()
		if err := commit(t, c, "g", 6); err != kerr.CoordinatorNotAvailable || time.Since(begun) != 5*time.Second {
			t.Errorf("answered %v after %s", err, time.Since(begun))
		}
		wantOffset(t, c, "g", 5)
		beat := kmsg.NewPtrHeartbeatRequest()
		beat.Group = "g"
		resp := c.Handle(t.Context(), "g", machine.Call{Request: beat}).(*kmsg.HeartbeatResponse)
		if resp.ErrorCode != kerr.UnknownMemberID.Code {
			t.Errorf("a heartbeat is answered %+v", resp)
		}
		l.change(func() { l.held = false })
		synctest.Wait()
		wantOffset(t, c, "g", 6)
	})
}

// I23: commits that the previous coordinator acknowledged can be above the new leader's high watermark.
func TestANewCoordinatorWaitsForItsEpoch(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		for i := range 3 {
			if err := commit(t, c, "g", int64(i)); err != nil {
				t.Fatal(err)
			}
		}
		l.change(func() { l.held, l.epoch, l.epochStart, l.high = true, 2, l.end, 1 })
		c.shards.Lead(fsm.UUID{1}, 1, map[int32]int32{0: 2})
		synctest.Wait()
		if _, err := committed(t, c, "g"); err != kerr.CoordinatorLoadInProgress {
			t.Errorf("while it loads: %v", err)
		}
		beat := kmsg.NewPtrHeartbeatRequest()
		if resp := c.Handle(t.Context(), "g", machine.Call{Request: beat}).(*kmsg.HeartbeatResponse); resp.ErrorCode != 0 {
			t.Errorf("a heartbeat during loading got %+v", resp)
		}
		time.Sleep(time.Minute)
		if _, err := committed(t, c, "g"); err != kerr.CoordinatorLoadInProgress {
			t.Errorf("a minute later: %v", err)
		}
		l.change(func() { l.held = false })
		synctest.Wait()
		wantOffset(t, c, "g", 2)
		if s := c.Stats(); s != (Stats{Groups: 1, Offsets: 1}) {
			t.Errorf("%+v", s)
		}
	})
}

// Either a failed append or the metadata can be the first sign that leadership has moved.
func TestWaitingRequestsGetNotCoordinator(t *testing.T) {
	for name, lose := range map[string]func(*Coordinator, *fakeLog){
		"metadata": func(c *Coordinator, _ *fakeLog) { c.shards.Lead(fsm.UUID{1}, 1, nil) },
		"log":      func(_ *Coordinator, l *fakeLog) { l.change(func() { l.epoch = 2 }) },
	} {
		t.Run(name, func(t *testing.T) {
			within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
				l.change(func() { l.held = true })
				waiting := make(chan *kerr.Error, 1)
				go func() { waiting <- commit(t, c, "g", 5) }()
				synctest.Wait()
				lose(c, l)
				if err := <-waiting; err != kerr.NotCoordinator {
					t.Errorf("a waiting request got %v", err)
				}
				if _, err := committed(t, c, "g"); err != kerr.NotCoordinator && err != kerr.CoordinatorLoadInProgress {
					t.Errorf("a later request got %v", err)
				}
			})
		})
	}
}

// A write that definitely failed changes nothing, and the coordinator keeps serving.
func TestALogThatRefuses(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.refusal = replica.ErrNotEnoughReplicas })
		if err := commit(t, c, "g", 5); err != kerr.CoordinatorNotAvailable {
			t.Errorf("answered %v", err)
		}
		l.change(func() { l.refusal = nil })
		wantOffset(t, c, "g", -1)
		l.change(func() { l.after = replica.ErrNotEnoughReplicasAfterAppend })
		if err := commit(t, c, "g", 6); err != kerr.CoordinatorNotAvailable {
			t.Errorf("answered %v", err)
		}
		l.change(func() { l.after = nil })
		wantOffset(t, c, "g", 6) // it is in the log
	})
}

func TestAnUnknownWriteOutcomeReloadsTheLog(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.after = errors.New("unexpected error") })
		if err := commit(t, c, "g", 5); err != kerr.NotCoordinator {
			t.Errorf("answered %v", err)
		}
		l.change(func() { l.after = nil })
		time.Sleep(time.Second)
		wantOffset(t, c, "g", 5)
		if err := commit(t, c, "g", 6); err != nil {
			t.Errorf("answered %v", err)
		}
	})
}

// I23: a write can commit after its wait has failed. A reload that ended before would miss it until the next failover.
func TestAReloadWaitsForTheWriteWithTheUnknownOutcome(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.held, l.after = true, replica.ErrNotLeaderOrFollower })
		if err := commit(t, c, "g", 5); err != kerr.NotCoordinator {
			t.Errorf("answered %v", err)
		}
		time.Sleep(time.Minute)
		l.change(func() { l.held, l.after = false, nil })
		synctest.Wait()
		wantOffset(t, c, "g", 5)
	})
}

// Batches must respect the topic's max.message.bytes.
func TestWritesAreBatched(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.held, l.bytesMax = true, 2000 })
		var waiting sync.WaitGroup
		const clients = 100
		for i := range clients {
			waiting.Go(func() {
				if err := commit(t, c, fmt.Sprint("g", i), int64(i)); err != nil {
					t.Errorf("g%d: %v", i, err)
				}
			})
		}
		synctest.Wait()
		l.change(func() { l.held = false })
		waiting.Wait()
		for i := range clients {
			wantOffset(t, c, fmt.Sprint("g", i), int64(i))
		}
		if l.appends < 3 || l.appends > 20 {
			t.Errorf("%d commits in %d batches", clients, l.appends)
		}
	})
}

// I20: a write fails immediately if the queue is full.
func TestTheWriteQueueIsBounded(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.held = true })
		group := strings.Repeat("g", 30_000)
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup
		for range shard.QueueBytesMax/len(group) + 1 {
			waiting.Go(func() {
				req := kmsg.NewPtrOffsetCommitRequest()
				req.Version, req.Group, req.Generation = 8, group, -1
				req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "foo", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}}
				c.Handle(ctx, group, machine.Call{Request: req})
			})
		}
		synctest.Wait()
		begun := time.Now()
		if err := commit(t, c, group, 1); err != kerr.CoordinatorNotAvailable || time.Since(begun) != 0 {
			t.Errorf("answered %v after %s", err, time.Since(begun))
		}
		cancel()
		waiting.Wait()
	})
}

// The group record of a thousand members exceeds 1 MB.
func TestAThousandMembers(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.bytesMax = 16 << 20 })
		const members = 1000
		var running sync.WaitGroup
		for i := range members {
			running.Go(func() { beOneOfMany(t, c, fmt.Sprint("c", i)) })
		}
		running.Wait()
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Groups = []string{"many"}
		g := c.Handle(t.Context(), "many", machine.Call{Request: describe}).(*kmsg.DescribeGroupsResponse).Groups[0]
		if g.State != "Stable" || len(g.Members) != members || l.appends != 1 {
			t.Errorf("%s with %d members after %d writes", g.State, len(g.Members), l.appends)
		}
	})
}

// beOneOfMany joins a group and syncs. The leader uses each member's id as its assignment.
func beOneOfMany(t *testing.T, c *Coordinator, client string) {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = 9, "many", 45_000, 60_000, "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte(strings.Repeat("m", 1500))}}
	joined := c.Handle(t.Context(), "many", machine.Call{Request: join, ClientID: client}).(*kmsg.JoinGroupResponse)
	join.MemberID = joined.MemberID
	joined = c.Handle(t.Context(), "many", machine.Call{Request: join, ClientID: client}).(*kmsg.JoinGroupResponse)
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version, sync.Group, sync.MemberID, sync.Generation = 5, "many", join.MemberID, joined.Generation
	for _, m := range joined.Members {
		sync.GroupAssignment = append(sync.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte(m.MemberID)})
	}
	synced := c.Handle(t.Context(), "many", machine.Call{Request: sync}).(*kmsg.SyncGroupResponse)
	if joined.ErrorCode != 0 || synced.ErrorCode != 0 || string(synced.MemberAssignment) != join.MemberID {
		t.Errorf("%s joined with %v and was given %q, %v",
			join.MemberID, refusal(joined.ErrorCode), synced.MemberAssignment, refusal(synced.ErrorCode))
	}
	time.Sleep(10 * time.Second)
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID, beat.Generation = "many", join.MemberID, joined.Generation
	if resp := c.Handle(t.Context(), "many", machine.Call{Request: beat}).(*kmsg.HeartbeatResponse); resp.ErrorCode != 0 {
		t.Errorf("%s hears %v", join.MemberID, refusal(resp.ErrorCode))
	}
}
