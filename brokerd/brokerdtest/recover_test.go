package brokerdtest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
)

func recoverQuorum(
	t *testing.T, c *brokerdtest.Cluster, voters []bootstrap.Voter, r bootstrap.Recovery,
) (bootstrap.Recovered, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	return bootstrap.Recover(ctx, voters, r, c.Quorum.BootstrapOptions())
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	var refused *exit.Error
	if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, text) {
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
	if r := done.Report; r.Source != "broker 1" || r.Kept.Next != lost.NextOffset() ||
		r.Unknown.First != lost.NextOffset() || !r.Complete() {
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
	t.Parallel()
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

// The brokers report to the survivor, so the report is complete. They would still never find the new quorum.
func TestRecoveryWarnsOfBrokersThatLackTheNewAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 2, nil)
		q := c.Quorum
		quietImage(c)
		q.Wipe(q.Nodes[1])
		q.Wipe(q.Nodes[2])
		q.Add(104)
		time.Sleep(3 * time.Second)
		for want, voters := range map[bool][]bootstrap.Voter{true: q.Voters()[3:], false: q.Voters()[2:]} {
			done, err := recoverQuorum(t, c, voters, bootstrap.Recovery{Controllers: []string{q.Nodes[0].Addr}, DryRun: true})
			if err != nil || strings.Contains(strings.Join(done.Warnings, "\n"), "to any of the new voters: 1, 2") != want {
				t.Errorf("voters %v: %v, warnings %q", voters, err, done.Warnings)
			}
		}
	})
}

// quietImage returns the image that all nodes have once their background requests are done.
func quietImage(c *brokerdtest.Cluster) *fsm.Image {
	time.Sleep(3 * time.Second)
	c.AwaitSame()
	return c.Image()
}

// Brokers sync their metadata once a second. After a power failure they may have forgotten what they acknowledged.
func TestTheRecoveryReportAdmitsWhatAPowerFailureMayHaveLost(t *testing.T) {
	t.Parallel()
	const excluded, admitted = "no broker has them", "these brokers may have lost power: 2\n"
	for nextBoot, want := range map[string]string{"first boot": excluded, "second boot": admitted} {
		t.Run(nextBoot, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				boot := "first boot"
				c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) { cfg.BootID = boot })
				quietImage(c)
				c.DestroyQuorum()
				c.Crash(c.Brokers[1])
				boot = nextBoot
				c.Start(c.Brokers[1])
				c.Quorum.Start(c.Quorum.Nodes[0])
				time.Sleep(20 * time.Second)
				done, err := recoverQuorum(t, c, c.Quorum.Voters(), bootstrap.Recovery{DryRun: true})
				if err != nil {
					t.Fatal(err)
				}
				text := done.Report.String()
				if !strings.Contains(text, want) || strings.Contains(text, excluded) == strings.Contains(text, admitted) {
					t.Fatalf("want only %q in:\n%s", want, text)
				}
			})
		})
	}
}
