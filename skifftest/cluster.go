package skifftest

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/quorum/bootstrap"
)

const (
	// waitMax limits every wait. It is generous because CI machines stall.
	waitMax = time.Minute
	// logLines is the number of lines of each node's log that a failed test prints.
	logLines = 20
)

// Option configures a cluster.
type Option struct{ apply func(*localcluster.Options) }

// Brokers sets the number of brokers. The default is 1. Topics get one replica per broker, up to three. With three or
// more brokers, min.insync.replicas is 2.
func Brokers(n int) Option { return Option{func(o *localcluster.Options) { o.Brokers = n }} }

// Controllers sets the number of quorum nodes. The default is 1.
// With more, the first election adds up to a second to the start.
func Controllers(n int) Option { return Option{func(o *localcluster.Options) { o.Controllers = n }} }

// Config sets a key of server.properties on every node, for example Config("num.partitions", "6").
func Config(key, value string) Option {
	return Option{func(o *localcluster.Options) { o.Set = append(o.Set, key+"="+strings.ReplaceAll(value, `\`, `\\`)) }}
}

// NetworkFaults enables [Node.Cut] by running each node in its own network namespace. This needs Linux, root and the ip
// command. Without them, [Start] skips the test.
func NetworkFaults() Option { return Option{func(o *localcluster.Options) { o.Namespaces = true }} }

// Cluster is a running cluster.
type Cluster struct {
	t             testing.TB
	control       *localcluster.Client
	nodes         []localcluster.Node
	networkFaults bool
}

// Start starts a cluster and returns when all nodes are ready.
func Start(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	executable, err := os.Executable()
	must(t, err)
	ready := make(chan []localcluster.Node, 1)
	o := localcluster.Options{
		Data: t.TempDir(), Controllers: 1, Brokers: 1, Wait: waitMax,
		// Kafka's defaults delay the first read of a consumer group by seconds.
		Set:        []string{"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3"},
		Executable: executable, Env: []string{nodeVariable + "=1"},
		Init: initialise, OnReady: func(nodes []localcluster.Node) { ready <- nodes },
		Stdout: io.Discard, Stderr: t.Output(),
	}
	for _, option := range options {
		option.apply(&o)
	}
	if o.Namespaces {
		if err := netns.Possible(); err != nil {
			t.Skipf("skifftest: %v", err)
		}
	}
	c := &Cluster{t: t, networkFaults: o.Namespaces}
	c.control, err = localcluster.NewClient(o.Data)
	must(t, err)

	// t.Context would stop the cluster before the test's own cleanups, which may still need it to close their clients.
	ctx, kill := context.WithCancel(context.WithoutCancel(t.Context()))
	stopped := make(chan error, 1)
	go func() {
		defer close(stopped)
		stopped <- localcluster.Run(ctx, ctx, o)
	}()
	t.Cleanup(func() {
		if t.Failed() {
			c.printLogs()
		}
		kill()
		must(t, <-stopped)
	})
	select {
	case c.nodes = <-ready:
	case err := <-stopped:
		t.Fatalf("skifftest: %v", err)
	}
	return c
}

// BootstrapServers returns the host:port addresses of the brokers. They stay the same when a broker restarts.
func (c *Cluster) BootstrapServers() []string {
	var servers []string
	for _, n := range c.nodes {
		if n.Role == localcluster.Broker {
			servers = append(servers, n.Addresses[0])
		}
	}
	return servers
}

func (c *Cluster) printLogs() {
	for _, n := range c.nodes {
		data, err := os.ReadFile(n.Log)
		if err != nil {
			c.t.Logf("skifftest: %v", err)
			continue
		}
		lines := strings.Split(string(data), "\n")
		c.t.Logf("log of %s:\n%s", n.Name, strings.Join(lines[max(0, len(lines)-logLines):], "\n"))
	}
}

func initialise(ctx context.Context, nodes []localcluster.Spec) error {
	var voters []bootstrap.Voter
	for _, n := range nodes {
		voters = append(voters, bootstrap.Voter{NodeID: n.ID, Address: n.Address()})
	}
	_, err := bootstrap.Init(ctx, voters, bootstrap.Options{})
	return err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("skifftest: %v", err)
	}
}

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

// Restart starts the node again, after stopping it if it is running. It does not wait for readiness, which may depend
// on other nodes; see [Node.AwaitReady].
func (n *Node) Restart() { n.do(localcluster.Restart) }

// Pause freezes the node with SIGSTOP. Its connections stay open, but it does not respond.
func (n *Node) Pause() { n.do(localcluster.Pause) }

// Resume undoes Pause.
func (n *Node) Resume() { n.do(localcluster.Resume) }

// Cut drops all packets to and from the node, including those of clients. The node keeps running.
// Cut needs [NetworkFaults].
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
