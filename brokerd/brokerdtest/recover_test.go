package brokerdtest_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func recoverQuorum(t *testing.T, c *brokerdtest.Cluster, voters []bootstrap.Voter, r bootstrap.Recovery) (bootstrap.Recovered, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	return bootstrap.Recover(ctx, voters, r, c.Quorum.BootstrapOptions())
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	var refused *bootstrap.RefusedError
	if !errors.As(err, &refused) || !strings.Contains(refused.Cause, text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

// recoverFromBrokers recovers all voters, and checks that the new quorum continues exactly the image lost.
func recoverFromBrokers(t *testing.T, c *brokerdtest.Cluster, lost *fsm.Image) {
	t.Helper()
	done, err := recoverQuorum(t, c, c.Quorum.Voters(), bootstrap.Recovery{})
	if err != nil {
		t.Fatal(err)
	}
	if r := done.Report; r.Source != "broker 1" || r.Kept.Next != lost.NextOffset() || r.Unknown.First != lost.NextOffset() || !r.Complete() {
		t.Fatalf("the brokers have the offsets below %d, but the report is:\n%s", lost.NextOffset(), r)
	}
	c.AwaitElected()
	c.AwaitReady()
	c.Confirm()
	if img := c.Image(); img.NumTopics() != lost.NumTopics() || !img.Lineage().Descends(lost.Lineage().ID) {
		t.Fatalf("recovered:\n%s", fsm.Describe(img))
	}
}

func TestBrokersPreventInitAndSupplyTheRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, nil)
		want := produce(t, c.Client(), "t", 0, 5)
		lost := quietImage(c)
		c.DestroyQuorum()
		time.Sleep(20 * time.Second) // the brokers reach their longest backoff
		c.Quorum.Start(c.Quorum.Nodes[0])
		options := c.Quorum.BootstrapOptions()
		options.WatchForBrokers = true
		_, err := bootstrap.Init(t.Context(), c.Quorum.Voters(), options)
		wantRefusal(t, err, lost.ClusterID())
		if s, err := c.Controller().QuorumStatus(t.Context(), c.Quorum.Nodes[0].Addr); err != nil || s.GetPlan() != nil {
			t.Fatalf("after the refusal: %v, %v", s, err)
		}
		recoverFromBrokers(t, c, lost)
		same(t, want, consume(t, c, "t", len(want)))
	})
}

// quietImage returns the image that all nodes have once their background requests are done.
func quietImage(c *brokerdtest.Cluster) *fsm.Image {
	time.Sleep(3 * time.Second)
	c.AwaitSame()
	return c.Image()
}

func TestRolledBackQuorumStopsAndIsRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		q, backups := c.Quorum, map[*quorumtest.Node]string{}
		q.Stop()
		for _, n := range q.Nodes {
			backups[n] = t.TempDir()
			if err := os.CopyFS(backups[n], os.DirFS(n.Dir)); err != nil {
				t.Fatal(err)
			}
			q.Start(n)
		}
		c.CreateTopic("newer", 12, 1, nil)
		q.Stop()
		time.Sleep(time.Second)
		lost := c.Brokers[0].Status().Image
		for _, n := range q.Nodes {
			n.Dir = backups[n]
			q.Start(n)
		}
		c.Await("the leader to notice the rollback", func() bool {
			return slices.ContainsFunc(q.Nodes, func(n *quorumtest.Node) bool { return strings.Contains(n.Status().NotReady, "rolled back") })
		})
		time.Sleep(time.Second)
		stopped := c.Image().NextOffset()
		time.Sleep(15 * time.Second)
		if q.Active() != nil || c.Image().NextOffset() != stopped || c.Brokers[0].Status().Image.Digest() != lost.Digest() {
			t.Fatalf("the quorum continued after the rollback:\n%s", c.Describe())
		}
		_, err := bootstrap.Recover(t.Context(), q.Voters()[:1], bootstrap.Recovery{}, q.BootstrapOptions())
		if err == nil || !strings.Contains(err.Error(), "nodes 102, 103 would") {
			t.Fatalf("a recovery that leaves the old majority running: got %v, want a refusal", err)
		}
		recoverFromBrokers(t, c, lost)
	})
}

// The tool and node 101 are on the small side of a partition. The operator wrongly declares the other nodes lost.
func TestWorkingMajoritySurvivesAWrongRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		q, original := c.Quorum, quietImage(c).Lineage().ID
		majority := q.Nodes[1:]
		q.Isolate(q.Nodes[0])
		for _, n := range majority {
			q.Net.Partition("tool", n.Name)
		}
		r := bootstrap.Recovery{Lost: []int32{102, 103}, AskBroker: func(ctx context.Context, clusterID string, b *fsm.Broker) (int32, error) {
			return bootstrap.ControllerSeenBy(ctx, c.Client(kgo.SeedBrokers(b.Listeners[0].Address())).SeedBrokers()[0], clusterID)
		}}
		_, err := recoverQuorum(t, c, q.Voters()[:1], r)
		wantRefusal(t, err, "broker 1 reports")

		r.AskBroker = nil // now the partition hides the broker too
		q.Net.Partition("b1", "c1")
		done, err := recoverQuorum(t, c, q.Voters()[:1], r)
		if err != nil || done.Report.Complete() {
			t.Fatalf("%v, report:\n%s", err, done.Report)
		}
		q.Heal(q.Nodes[0])
		q.Net.Rejoin("b1", "c1")
		for _, n := range majority {
			q.Net.Rejoin("tool", n.Name)
			tool := c.Controller()
			q.Await(n.Name+" to name both quorums", func() bool {
				time.Sleep(time.Second)
				s, err := tool.QuorumStatus(t.Context(), n.Addr)
				return err == nil && strings.Contains(s.GetSecondQuorum(), original.String()) && strings.Contains(s.GetSecondQuorum(), done.Lineage.String())
			})
		}
		for _, n := range majority { // each restart leaves the majority without a leader
			q.Crash(n)
			time.Sleep(12 * time.Second)
			q.Start(n)
			time.Sleep(12 * time.Second)
		}
		q.Crash(q.Nodes[0])
		c.CreateTopic("t", 1, 1, nil)
		if got := c.Brokers[0].Status().Image.Lineage().ID; got != original {
			t.Fatalf("the broker follows lineage %s, want %s", got, original)
		}
	})
}
