package brokerdtest_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum"
)

// replicasOf returns the brokers of t-0 in replica order.
func replicasOf(c *brokerdtest.Cluster) (first, second, third *brokerdtest.Broker) {
	ids := c.Partition("t", 0).Replicas
	return c.Brokers[ids[0]-1], c.Brokers[ids[1]-1], c.Brokers[ids[2]-1]
}

// copyDir returns a copy of a broker's directory.
func copyDir(t *testing.T, b *brokerdtest.Broker) string {
	t.Helper()
	synctest.Wait()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(b.Dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestPowerFailureOfAllBrokers loses the leader's machine and the unflushed records of the next replica.
func TestPowerFailureOfAllBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		boot := "first boot"
		c := brokerdtest.NewWith(t, 1, 3, func(cfg *brokerd.Config) { cfg.BootID = boot },
			func(cfg *quorum.Config) { cfg.UncleanRecoveryTimeout = 20 * time.Second })
		c.CreateTopic("t", 1, 3, nil)
		_, short, long := replicasOf(c)
		want := produce(t, c.Client(), "t", 0, 5)
		flushed := copyDir(t, short)
		want = append(want, produce(t, c.Client(), "t", 5, 5)...)
		for _, b := range c.Brokers {
			c.Crash(b)
		}
		time.Sleep(15 * time.Second)
		boot, short.Dir = "second boot", flushed
		c.Start(short)
		c.Start(long)
		time.Sleep(15 * time.Second)
		if leader := c.Partition("t", 0).Leader; leader >= 0 {
			t.Fatalf("broker %d was elected before the timeout", leader)
		}
		c.AwaitISR("t", 0, min(short.ID, long.ID), max(short.ID, long.ID))
		same(t, want, consume(t, c, "t", len(want)))
	})
}

// dropFromISR cuts a running follower off from its leader. A brief fencing saves the wait for replica.lag.time.max.ms.
func dropFromISR(t *testing.T, c *brokerdtest.Cluster, leader, follower *brokerdtest.Broker) {
	t.Helper()
	c.Quorum.Net.Partition(leader.Name, follower.Name)
	for _, hold := range []metadatav1.BrokerHold{
		metadatav1.BrokerHold_BROKER_HOLD_FENCED, metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED,
	} {
		_, err := c.Controller().HoldBroker(t.Context(), &controllerv1.HoldBrokerRequest{BrokerId: follower.ID, Hold: hold})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
	}
}

func TestUncleanElectionPicksTheLongestLog(t *testing.T) {
	t.Parallel()
	for name, elect := range map[string]func(*testing.T, *brokerdtest.Cluster) error{
		"by request": func(t *testing.T, c *brokerdtest.Cluster) error {
			req := &controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN, ValidateOnly: true}
			dry, err := c.Controller().ElectLeaders(t.Context(), req)
			text := strings.Join(dry.GetDryRun().GetIrreversible(), "\n")
			if !strings.Contains(text, "log end offsets: 10 on broker") {
				t.Errorf("the dry run does not show the logs: %q, %v", text, err)
			}
			req.ValidateOnly = false
			_, err = c.Controller().ElectLeaders(t.Context(), req)
			return err
		},
		"by config": func(t *testing.T, c *brokerdtest.Cluster) error {
			enable := []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}
			_, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(), enable, "t")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 3, nil)
				c.CreateTopic("t", 1, 3, nil)
				leader, short, long := replicasOf(c)
				want := produce(t, c.Client(), "t", 0, 5)
				dropFromISR(t, c, leader, short)
				want = append(want, produce(t, c.Client(), "t", 5, 5)...)
				dropFromISR(t, c, leader, long)
				c.Crash(leader)
				time.Sleep(15 * time.Second)
				if err := elect(t, c); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
				if got, n := c.Partition("t", 0).Leader, counts(c).UncleanElections; got != long.ID || n != 1 {
					t.Fatalf("leader %d after %d unclean elections, want %d after 1", got, n, long.ID)
				}
				same(t, want, consume(t, c, "t", len(want)))
			})
		})
	}
}
