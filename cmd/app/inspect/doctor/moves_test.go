package doctor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// A partition of 9 MiB gains two replicas. Its leader copies one at a time, at 1 MiB/s.
func TestAPacedMoveShowsItsProgressAndIsNoProblem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 1, 1, nil)
		leader, admin := c.Partition("orders", 0).Leader, kadm.NewClient(c.Client())
		limits := []kadm.AlterConfig{
			{Name: topicconfig.ReassignmentRate, Value: new("1048576")}, {Name: topicconfig.ReassignmentCopies, Value: new("1")},
		}
		if _, err := admin.AlterBrokerConfigs(t.Context(), limits, leader); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			produce(t, c, "orders", 0, make([]byte, 900<<10))
		}
		move := kadm.AlterPartitionAssignmentsReq{"orders": {0: {leader, leader%3 + 1, (leader+1)%3 + 1}}}
		if resp, err := admin.AlterPartitionAssignments(t.Context(), move); err != nil || resp.Error() != nil {
			t.Fatal(err, resp.Error())
		}
		time.Sleep(2 * time.Second)
		cluster := inspect.New(configOf(c.Quorum))
		defer cluster.Close()
		moves, err := cluster.Moves(t.Context(), "")
		if err != nil || len(moves.Warnings) > 0 || len(moves.Value) != 1 || moves.Value[0].SecondsLeft == nil {
			t.Fatalf("the moves are %+v (%v)", moves, err)
		}
		m := moves.Value[0]
		if *m.SecondsLeft < 5 || *m.SecondsLeft > 25 || !strings.Contains(m.Reason, "reassignment of 1 partition") {
			t.Errorf("%d s are left, want about 14; the reason is %q", *m.SecondsLeft, m.Reason)
		}
		waits := strings.Join(moves.Value[0].Waits, "; ")
		if strings.Count(waits, "is copying from") != 1 || !strings.Contains(waits, "its turn comes after") {
			t.Errorf("one replica copies and one waits, but the move waits for %s", waits)
		}
		topics, err := cluster.Topics(t.Context())
		if err != nil || len(topics.Value) != 1 || topics.Value[0].UnderReplicated != 0 || topics.Value[0].Replicas != 1 {
			t.Errorf("the topics are %+v (%v)", topics, err)
		}
	})
}

func TestACopyThatWaitsForItsTurnIsNotStalled(t *testing.T) {
	s := &brokerSurvey{}
	for id, stalled := range []time.Duration{0, 0, time.Hour, time.Hour} {
		s.brokers = append(s.brokers, &probedBroker{
			Broker: &fsm.Broker{ID: int32(id)}, health: &quorumv1.BrokerHealth{MoveStalledMs: stalled.Milliseconds()},
		})
	}
	for _, c := range []struct {
		copies  map[copyRoute]bool
		stalled bool
	}{
		{map[copyRoute]bool{{0, 2}: true}, true},
		{map[copyRoute]bool{{0, 2}: true, {0, 1}: true}, false},
		{map[copyRoute]bool{{0, 2}: true, {0, 3}: true}, true},
		{map[copyRoute]bool{{0, 2}: true, {0, 1}: true, {3, 2}: true}, true},
	} {
		if p := s.stalledMove(2, partitionCounts{copies: c.copies}); (p != nil) != c.stalled {
			t.Errorf("with the copies %v, the problem of broker 2 is %+v", c.copies, p)
		}
	}
}
