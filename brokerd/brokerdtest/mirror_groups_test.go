package brokerdtest_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/mirror"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// commitFirst commits one offset for the partition 0 of each topic.
func commitFirst(t *testing.T, admin *kadm.Client, group string, offset int64, topics ...string) {
	t.Helper()
	offsets := kadm.Offsets{}
	for _, topic := range topics {
		offsets.Add(kadm.Offset{Topic: topic, At: offset, LeaderEpoch: 7, Metadata: "m"})
	}
	noError(t, admin.CommitAllOffsets(t.Context(), group, offsets))
}

// offsetsText lists the offsets of groups as group:topic=offset/epoch/metadata.
func offsetsText(t *testing.T, admin *kadm.Client, groups ...string) (list []string) {
	t.Helper()
	for _, group := range groups {
		offsets, err := admin.FetchOffsets(t.Context(), group)
		noError(t, err)
		for _, topic := range slices.Sorted(maps.Keys(offsets)) {
			o := offsets[topic][0]
			list = append(list, fmt.Sprintf("%s:%s=%d/%d/%s", group, topic, o.At, o.LeaderEpoch, o.Metadata))
		}
	}
	return list
}

// The two brokers lead different topics and coordinate different groups, so both ways to a high watermark are used.
func TestCopiedGroupOffsetsNeverReplaceACommit(t *testing.T) { // I38
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newTwoSites(t, 1, 2), t.Context()
		there, here := kadm.NewClient(s.from.Client()), kadm.NewClient(s.to.Client(kgo.MetadataMinAge(time.Second/10)))
		topics := []string{"a", "again", "b", "promoted"}
		for _, topic := range topics {
			s.from.CreateTopic(topic, 1, 1, nil)
			produce(t, s.from.Client(), topic, 0, 10)
		}
		s.create(0)
		s.succeeded(s.controller.AlterMirror(ctx, &controllerv1.AlterMirrorRequest{Name: "old", Groups: new("g.*")}))
		rounds := func(n time.Duration) { time.Sleep(n*mirror.DefaultGroupsInterval + time.Second) }
		rounds(1)
		if _, created := s.from.Image().TopicByName(fsm.OffsetsTopic); created {
			t.Fatal("the mirror has created a topic on the source")
		}
		commitFirst(t, there, "g1", 4, topics...)
		commitFirst(t, there, "g2", 15, topics...)
		commitFirst(t, there, "g3", 5, "a")
		commitFirst(t, there, "other", 4, "a")
		s.to.Await("the offsets topic", func() bool { _, ok := s.to.Image().TopicByName(fsm.OffsetsTopic); return ok })
		rounds(1)
		same(t, offsetsText(t, here, "g1", "g2", "g3", "other"), []string{
			"g1:a=4/-1/m", "g1:again=4/-1/m", "g1:b=4/-1/m", "g1:promoted=4/-1/m",
			"g2:a=10/-1/", "g2:again=10/-1/", "g2:b=10/-1/", "g2:promoted=10/-1/", "g3:a=5/-1/m",
		})

		s.promote("promoted")
		_, recreated := there.DeleteTopics(ctx, "again")
		_, deleted := here.DeleteGroup(ctx, "g3")
		noError(t, recreated, deleted)
		s.from.CreateTopic("again", 1, 1, nil)
		commitFirst(t, here, "g1", 6, "a")
		rounds(2)
		commitFirst(t, there, "g1", 2, topics...)
		commitFirst(t, there, "g2", 3, topics...)
		rounds(1)
		same(t, offsetsText(t, here, "g1", "g2", "g3"), []string{
			"g1:a=6/7/m", "g1:again=4/-1/m", "g1:b=2/-1/m", "g1:promoted=4/-1/m",
			"g2:a=3/-1/m", "g2:again=10/-1/", "g2:b=3/-1/m", "g2:promoted=10/-1/",
		})
		s.awaitHealth("a group on both sides", func(h *quorumv1.MirrorHealth) bool {
			return slices.ContainsFunc(h.GetProblems(), func(p *quorumv1.MirrorProblem) bool {
				return p.GetCause() == quorumv1.MirrorCause_MIRROR_CAUSE_GROUP_ON_BOTH_SIDES && p.GetGroup() == "g1"
			})
		})
	})
}
