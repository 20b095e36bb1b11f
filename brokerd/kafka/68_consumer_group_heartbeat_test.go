package kafka

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// groupServer returns a server that coordinates all groups. Its clients may read group g.
func groupServer(t *testing.T) *testServer {
	t.Helper()
	ts := newTestServer(t, withAuthorizer)
	img := withTopic(t, ts.image(), fsm.OffsetsTopic, 8, testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1})
	ts.setImage(img)
	ts.allow(t, authorizer.Read, authorizer.Group("g"))
	synctest.Wait()
	return ts
}

// joinOf returns the heartbeat with which member m joins group g. It can be repeated.
func joinOf(topics []string, regex *string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Group: "g", MemberID: "m", RebalanceTimeoutMillis: 1000, SubscribedTopicNames: topics, SubscribedTopicRegex: regex,
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

func TestARegularExpressionFollowsTheACLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := groupServer(t)
		expect := func(topics int) {
			t.Helper()
			ask[*kmsg.ConsumerGroupHeartbeatResponse](t, ts, joinOf(nil, new("f.*")), 1) // starts the job
			time.Sleep(2 * time.Second)
			resp := ask[*kmsg.ConsumerGroupHeartbeatResponse](t, ts, joinOf(nil, new("f.*")), 1)
			if resp.ErrorCode != 0 || len(resp.Assignment.Topics) != topics {
				t.Fatalf("want %d topics, got %+v %+v", topics, resp, resp.Assignment)
			}
		}
		describe := func() kmsg.ConsumerGroupDescribeResponseGroup {
			return ask[*kmsg.ConsumerGroupDescribeResponse](t, ts,
				&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}, 1).Groups[0]
		}
		if resp := ask[*kmsg.ConsumerGroupHeartbeatResponse](t, ts,
			joinOf([]string{"foo"}, nil), 1); resp.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			t.Fatalf("a denied topic gets %+v", resp)
		}
		expect(0)
		revoke := ts.allow(t, authorizer.Describe, authorizer.Topic("foo"))
		expect(1)
		if g := describe(); g.ErrorCode != 0 || len(g.Members) != 1 {
			t.Fatalf("%+v", g)
		}
		revoke()
		if g := describe(); g.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(g.Members) > 0 {
			t.Fatalf("a group with a denied topic is described as %+v", g)
		}
		expect(0)
	})
}

func TestOffsetsByTopicID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := groupServer(t)
		ts.allow(t, authorizer.Read, authorizer.Topic("foo"))
		epoch := ask[*kmsg.ConsumerGroupHeartbeatResponse](t, ts, joinOf([]string{"foo"}, nil), 1).MemberEpoch
		commit := &kmsg.OffsetCommitRequest{Group: "g", MemberID: "m", Generation: epoch}
		asked := kmsg.OffsetFetchRequestGroup{Group: "g", MemberID: new("m"), MemberEpoch: epoch}
		for _, id := range []fsm.UUID{uuid(7), uuid(8), uuid(9)} { // allowed, denied and unknown
			commit.Topics = append(commit.Topics,
				kmsg.OffsetCommitRequestTopic{TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}}})
			asked.Topics = append(asked.Topics, kmsg.OffsetFetchRequestGroupTopic{TopicID: id, Partitions: []int32{0}})
		}
		codes := []int16{0, kerr.TopicAuthorizationFailed.Code, kerr.UnknownTopicID.Code}
		if !slices.EqualFunc(ask[*kmsg.OffsetCommitResponse](t, ts, commit, 10).Topics,
			[]int{0, 1, 2}, func(got kmsg.OffsetCommitResponseTopic, i int) bool {
				return got.TopicID == commit.Topics[i].TopicID && got.Partitions[0].ErrorCode == codes[i]
			}) {
			t.Fatal("OffsetCommit has other topics or codes than expected")
		}
		stale := asked
		stale.MemberEpoch--
		fetch := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{asked, {Group: "g", MemberEpoch: -1}, stale}}
		var got []string
		for _, g := range ask[*kmsg.OffsetFetchResponse](t, ts, fetch, 10).Groups {
			line := fmt.Sprint(g.ErrorCode)
			for _, topic := range g.Topics {
				line += fmt.Sprint(" ", fsm.UUID(topic.TopicID), " ", topic.Partitions[0].Offset, topic.Partitions[0].ErrorCode)
			}
			got = append(got, line)
		}
		want := []string{
			fmt.Sprintf("0 %s 5 0 %s -1 %d %s -1 %d", uuid(7), uuid(8), codes[1], uuid(9), codes[2]),
			fmt.Sprintf("0 %s 5 0", uuid(7)), fmt.Sprint(kerr.StaleMemberEpoch.Code),
		}
		if !slices.Equal(got, want) {
			t.Fatalf("OffsetFetch returns %q, want %q", got, want)
		}
	})
}
