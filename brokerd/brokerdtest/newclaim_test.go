package brokerdtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// awaitHeard measures the time until the next controller is active, and then until it has a heartbeat from every
// broker.
func awaitHeard(t *testing.T, c *brokerdtest.Cluster, old *quorumtest.Node, oldEpoch int64) time.Duration {
	t.Helper()
	var claimed time.Time
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(time.Millisecond) {
		next := c.Quorum.Active()
		if claimed.IsZero() && next != nil && next != old && next.Loop().Status().ControllerEpoch > oldEpoch {
			claimed = time.Now()
		}
		heard := !claimed.IsZero()
		for _, b := range c.Running() {
			heard = heard && b.Status().HeardBy > oldEpoch
		}
		if heard {
			return time.Since(claimed)
		}
	}
	t.Fatalf("not every broker was heard\n%s", c.Describe())
	return 0
}

// The active controller is killed, stopped or frozen. A frozen one keeps its connections open, so brokers must search
// for a new one when its messages stop.
func TestANewClaimIsHeardByEveryBrokerAtOnce(t *testing.T) {
	t.Parallel()
	ways := []struct {
		name   string
		lose   func(*brokerdtest.Cluster, *quorumtest.Node)
		within time.Duration
	}{
		{"killed", func(c *brokerdtest.Cluster, n *quorumtest.Node) { c.Quorum.Crash(n) }, 50 * time.Millisecond},
		{"leaving", func(c *brokerdtest.Cluster, n *quorumtest.Node) { _ = c.Quorum.Terminate(n) }, 50 * time.Millisecond},
		{"frozen", freeze, time.Second},
	}
	for _, way := range ways {
		t.Run(way.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 3, 3, nil)
				time.Sleep(3 * time.Second)
				old := c.Quorum.Active()
				epoch := old.Loop().Status().ControllerEpoch
				way.lose(c, old)
				took := awaitHeard(t, c, old, epoch)
				t.Logf("every broker was heard %s after the claim", took)
				if took > way.within {
					t.Fatalf("every broker was heard %s after the claim", took)
				}
			})
		})
	}
}

// freeze drops all traffic of a quorum node without closing its connections.
func freeze(c *brokerdtest.Cluster, n *quorumtest.Node) {
	c.Quorum.Isolate(n)
	for _, b := range c.Brokers {
		c.Quorum.Net.Partition(b.Name, n.Name)
	}
}
