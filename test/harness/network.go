package harness

import (
	"os"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/internal/freeport"
)

// FreeAddress returns an unused loopback address. No other cluster picks it until the test process exits.
func FreeAddress(t testing.TB) string {
	t.Helper()
	address, err := freeport.Address()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// NeedNamespaces skips the test if network namespaces are unavailable. For root with SKIFF_CI=1 it fails the test
// instead.
func NeedNamespaces(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	err := netns.Possible()
	if err == nil {
		return
	}
	if os.Getenv("SKIFF_CI") == "1" && os.Geteuid() == 0 {
		t.Fatal(err)
	}
	t.Skip(err)
}

// Isolate disconnects a node from all other nodes, and from the test.
func (c *Cluster) Isolate(name string) { c.t.Helper(); c.verb(name, localcluster.Isolate) }

// Heal ends all network faults of a node.
func (c *Cluster) Heal(name string) { c.t.Helper(); c.verb(name, localcluster.Heal) }

// Wires returns the cluster's network. It requires Options.Namespaces.
func (c *Cluster) Wires() netns.Network {
	c.t.Helper()
	state, err := localcluster.ReadState(c.dir)
	if err != nil {
		c.t.Fatal(err)
	}
	wires, ok := state.Wires()
	if !ok {
		c.t.Fatal("the nodes of this cluster share one network")
	}
	return wires
}

// Sever drops all packets between a node and the given others. Clients still reach all of them.
func (c *Cluster) Sever(name string, others ...string) {
	c.t.Helper()
	wires := c.Wires()
	for _, other := range others {
		for _, pair := range [][2]string{{name, other}, {other, name}} {
			if err := wires.Drop(pair[0], pair[1]); err != nil {
				c.t.Fatal(err)
			}
		}
	}
}
