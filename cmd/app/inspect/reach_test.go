package inspect

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestFindQuorumAcceptsOnlyTheQuorumOfTheBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, other := brokerdtest.New(t, 1, 1, nil), brokerdtest.New(t, 1, 0, nil)
		find := func(quorum *quorumtest.Cluster) ([]string, error) {
			cfg := configOf(c.Quorum)
			broker, _ := c.Image().Broker(1)
			cfg.Controllers, cfg.Brokers = nil, []string{broker.Listeners[0].Address()}
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == cfg.Brokers[0] {
					return c.Quorum.Net.Host("tool").Dial(ctx, address)
				}
				return quorum.Net.Host("tool").Dial(ctx, address)
			}
			cluster := New(cfg)
			defer cluster.Close()
			found, _, err := cluster.FindQuorum(t.Context())
			return found, err
		}
		if got, err := find(c.Quorum); err != nil || !slices.Equal(got, configOf(c.Quorum).Controllers) {
			t.Errorf("got %q (%v)", got, err)
		}
		if got, err := find(other.Quorum); err == nil || !strings.Contains(err.Error(), "belongs to cluster") {
			t.Errorf("with another quorum at that address: got %q (%v)", got, err)
		}
	})
}

func TestFindQuorumWhileABrokerAndAQuorumNodeHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 2, nil)
		for _, name := range []string{"b1", c.Quorum.Others(c.Quorum.Active())[0].Name} {
			c.Quorum.Net.Pause(name)
			defer c.Quorum.Net.Resume(name)
		}
		cfg := configOf(c.Quorum)
		cfg.Controllers, cfg.Brokers = nil, []string{"b1:9092", "b2:9092"}
		cluster := New(cfg)
		defer cluster.Close()
		if found, _, err := cluster.FindQuorum(t.Context()); err != nil || len(found) != 3 {
			t.Errorf("got %q (%v)", found, err)
		}
	})
}
