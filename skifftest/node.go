package skifftest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// Node is a broker or a quorum node.
type Node struct {
	cluster *Cluster
	info    localcluster.Node
}

// Broker returns the broker with the given id. Ids start at 1 and are the ones that Kafka clients see.
func (c *Cluster) Broker(id int32) *Node {
	c.t.Helper()
	return c.node(fmt.Sprintf("b%d", id))
}

// Controller returns the n-th quorum node, starting at 1.
func (c *Cluster) Controller(n int) *Node {
	c.t.Helper()
	return c.node(fmt.Sprintf("c%d", n))
}

// ActiveController waits until a quorum node is the active controller, and returns it.
func (c *Cluster) ActiveController() *Node {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	for ticks := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-ticks {
		for _, n := range c.nodes {
			if n.Role != localcluster.Quorum {
				continue
			}
			if status, err := localcluster.ReadStatus(ctx, n.Admin); err == nil && status.Active {
				return c.node(n.Name)
			}
		}
	}
	c.t.Fatalf("skifftest: no active controller after %v", waitMax)
	return nil
}

func (c *Cluster) node(name string) *Node {
	c.t.Helper()
	i := slices.IndexFunc(c.nodes, func(n localcluster.Node) bool { return n.Name == name })
	if i < 0 {
		c.t.Fatalf("skifftest: the cluster has no node %s", name)
	}
	return &Node{cluster: c, info: c.nodes[i]}
}

// Address returns the host:port on which the node listens.
func (n *Node) Address() string { return n.info.Addresses[0] }

// Kill crashes the node with SIGKILL and waits for it to exit. Its data is kept.
func (n *Node) Kill() { n.do(localcluster.Kill) }

// Stop stops the node gracefully and waits for it to exit. A broker first hands its partitions to other replicas.
func (n *Node) Stop() { n.do(localcluster.Stop) }

// Restart starts the node again, after stopping it if it is running. It does not wait for readiness, which may depend on other
// nodes; see [Node.AwaitReady].
func (n *Node) Restart() { n.do(localcluster.Restart) }

// Pause freezes the node with SIGSTOP. Its connections stay open, but it does not respond.
func (n *Node) Pause() { n.do(localcluster.Pause) }

// Resume undoes Pause.
func (n *Node) Resume() { n.do(localcluster.Resume) }

// Cut drops all packets to and from the node, including those of clients. The node keeps running. Cut needs [NetworkFaults].
func (n *Node) Cut() { n.do(localcluster.Isolate) }

// Heal undoes Cut.
func (n *Node) Heal() { n.do(localcluster.Heal) }

// AwaitReady waits until the node reports that it is ready. The replicas of a ready broker may still be catching up.
func (n *Node) AwaitReady() {
	n.cluster.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	must(n.cluster.t, localcluster.AwaitStatus(ctx, n.info.Admin, func(s *daemon.Status) bool { return s.Ready }))
}

func (n *Node) do(verb string) {
	if (verb == localcluster.Isolate || verb == localcluster.Heal) && !n.cluster.networkFaults {
		n.cluster.t.Fatal("skifftest: Cut and Heal need the option NetworkFaults")
	}
	_, err := n.cluster.control.Do(context.Background(), n.info.Name, verb, true)
	must(n.cluster.t, err)
}
