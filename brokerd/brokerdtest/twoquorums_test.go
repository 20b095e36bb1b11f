package brokerdtest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
)

// The tool, node 101 and broker 2 are on the small side of a partition. The operator wrongly declares the other nodes
// lost.
func TestWorkingMajoritySurvivesAWrongRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.NewWith(t, 3, 2, nil, func(cfg *quorum.Config) {
			cfg.AutoJoin, cfg.Bootstrap = true, []string{"c1:9093", "c2:9093", "c3:9093"}
		})
		c.CreateTopic("t", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		want := produce(t, c.Client(), "t", 0, 5)
		q, original, tool := c.Quorum, quietImage(c).Lineage().ID, c.Controller()
		before, err := tool.ActiveStatus(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		recovered := recoverSmallSide(t, c)
		eachCrossing(q.Net.Rejoin)
		for _, n := range q.Nodes[1:] {
			var s *quorumv1.StatusResponse
			q.Await(n.Name+" to name both quorums", func() bool {
				time.Sleep(time.Second)
				s, err = tool.QuorumStatus(t.Context(), n.Addr)
				return err == nil && strings.Contains(s.GetSecondQuorum(), original.String()) &&
					strings.Contains(s.GetSecondQuorum(), recovered.String())
			})
			sameVoters := slices.EqualFunc(s.GetVoters(), before.GetVoters(), func(a, b *quorumv1.Voter) bool { return proto.Equal(a, b) })
			if !s.GetReady() || !sameVoters || !proto.Equal(s.GetLineage(), original.Proto()) {
				t.Fatalf("%s has changed from\n%v\nto\n%v", n.Name, before, s)
			}
		}
		want = append(want, produce(t, c.Client(kgo.SeedBrokers("b1:9092")), "t", 5, 5)...)
		for _, n := range q.Nodes[1:] { // each restart leaves the majority without a leader
			q.Crash(n)
			time.Sleep(12 * time.Second)
			q.Start(n)
			time.Sleep(12 * time.Second)
		}
		for i, lineage := range []fsm.LineageID{original, recovered} {
			if s := c.Brokers[i].Status(); !s.Ready || s.Image.Lineage().ID != lineage {
				t.Fatalf("broker %d has left lineage %s:\n%s", i+1, lineage, c.Describe())
			}
		}
		q.Crash(q.Nodes[0])
		returnToOriginal(t, c, c.Brokers[1])
		if err := c.Terminate(c.Brokers[0]); err != nil {
			t.Fatal(err)
		}
		same(t, want, consume(t, c, "t", len(want)))
	})
}

// eachCrossing calls do for each pair of hosts on different sides of the partition.
func eachCrossing(do func(a, b string)) {
	for _, small := range []string{"tool", "c1", "b2"} {
		for _, large := range []string{"c2", "c3", "b1"} {
			do(small, large)
		}
	}
}

// recoverSmallSide partitions the cluster and recovers node 101. It returns the new lineage once broker 2 serves in it.
func recoverSmallSide(t *testing.T, c *brokerdtest.Cluster) fsm.LineageID {
	t.Helper()
	eachCrossing(c.Quorum.Net.Partition)
	r := bootstrap.Recovery{Lost: []int32{102, 103},
		AskBroker: func(ctx context.Context, clusterID string, b *fsm.Broker) (int32, error) {
			return bootstrap.ControllerSeenBy(ctx,
				c.Client(kgo.SeedBrokers(b.Listeners[0].Address())).SeedBrokers()[0], clusterID)
		}}
	_, err := recoverQuorum(t, c, c.Quorum.Voters()[:1], r)
	wantRefusal(t, err, "broker 1 reports")

	r.AskBroker = nil // now the partition hides broker 1 too
	done, err := recoverQuorum(t, c, c.Quorum.Voters()[:1], r)
	if err != nil || done.Report.Complete() {
		t.Fatalf("%v, report:\n%s", err, done.Report)
	}
	c.Await("broker 2 to join the recovered quorum", func() bool {
		s := c.Brokers[1].Status()
		return s.Ready && s.Image.Lineage().ID == done.Lineage
	})
	return done.Lineage
}

// returnToOriginal replaces the stopped node 101, and adopts the broker that had followed it.
func returnToOriginal(t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) {
	t.Helper()
	time.Sleep(5 * time.Second)
	if registration, _ := c.Image().Broker(b.ID); !registration.Fenced {
		t.Fatalf("the original quorum accepts a broker of the other lineage:\n%s", c.Describe())
	}
	c.Quorum.Nodes[0].Dir = t.TempDir()
	c.Quorum.Start(c.Quorum.Nodes[0])
	err := c.Ended(b)
	if refused, ok := exit.AsRefused(err); !ok || !strings.Contains(refused.Fix, "skiff broker adopt") {
		t.Fatalf("the broker exits with %v, want a refusal that suggests an adoption", err)
	}
	adoption, err := logdir.PlanAdoption(logdir.AdoptConfig{Dirs: []string{b.Dir}, Theirs: c.Image()})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(adoption.Run(), adoption.Close()); err != nil || len(adoption.Put) != 1 {
		t.Fatalf("the adoption kept %d replicas as strays, want 1: %v", len(adoption.Put), err)
	}
	c.Start(b)
	c.AwaitISR("t", 0, 1, 2)
}
