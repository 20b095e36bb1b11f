// Package quorumtest runs real quorum nodes, with Raft, stores on disk and gRPC, on an in-memory network. In a
// testing/synctest bubble their timeouts take no real time.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := quorumtest.New(t, 3, nil)
//		c.Isolate(c.Active()) // the other two elect a leader
//		...
//	})
//
// A bubble's clock advances only when all goroutines are durably blocked, and waiting for a mutex does not count.
// Holding a mutex across a wait therefore hangs the test. Disk syncs take real time but no virtual time. Runs are not
// reproducible, because goroutine scheduling varies.
package quorumtest

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/controller"
)

const (
	// firstNodeID is the lowest node id. Ids are consecutive.
	firstNodeID = 101
	// quorumPort is the port of every node, each on its own host.
	quorumPort = 9093
	// waitTimeout limits every wait. In a synctest bubble it is virtual time.
	waitTimeout = 60 * time.Second
)

// Cluster is a quorum of real nodes in this process.
type Cluster struct {
	// Net connects the nodes.
	Net *Network
	// Nodes is in the order of creation: node 101 is Nodes[0].
	Nodes []*Node

	t      testing.TB
	change func(*quorum.Config)
}

// Node is one node, running or not.
type Node struct {
	// Node is nil while the node is stopped.
	*quorum.Node
	ID int32
	// Name is the host name.
	Name string
	// Dir is the data directory.
	Dir string
	// Addr is host:port on the network.
	Addr string
	// Port is the port to bind at the next start.
	Port int

	host   *Host
	cancel context.CancelFunc
	done   chan error
}

// New starts and initialises n nodes and waits for an active controller. change, if not nil, edits each node's
// configuration. The nodes stop when the test ends.
func New(t testing.TB, n int, change func(*quorum.Config)) *Cluster {
	t.Helper()
	c := Start(t, n, change)
	c.Init()
	c.Await("an active controller", func() bool { return c.Active() != nil })
	return c
}

// Start starts n empty nodes.
func Start(t testing.TB, n int, change func(*quorum.Config)) *Cluster {
	t.Helper()
	c := &Cluster{Net: NewNetwork(), t: t, change: change}
	for i := range n {
		c.Add(int32(firstNodeID + i))
	}
	t.Cleanup(c.Stop)
	return c
}

// Init initialises the nodes as one quorum.
func (c *Cluster) Init() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if _, err := bootstrap.Init(ctx, c.Voters(), c.BootstrapOptions()); err != nil {
		c.t.Fatalf("init: %v", err)
	}
}

// Voters returns the nodes in the form that bootstrap.Init takes.
func (c *Cluster) Voters() []bootstrap.Voter {
	var out []bootstrap.Voter
	for _, n := range c.Nodes {
		out = append(out, bootstrap.Voter{NodeID: n.ID, Address: n.Addr})
	}
	return out
}

// BootstrapOptions returns options that dial from the host "tool".
func (c *Cluster) BootstrapOptions() bootstrap.Options {
	return bootstrap.Options{Dial: c.Net.Host("tool").Dial}
}

// Start starts a node that is stopped.
func (c *Cluster) Start(n *Node) {
	c.t.Helper()
	if err := c.TryStart(n); err != nil {
		c.t.Fatalf("start %s: %v", n.Name, err)
	}
}

// Move gives a stopped node a new address without informing the other nodes.
func (c *Cluster) Move(n *Node) {
	n.Port++
	n.Addr = net.JoinHostPort(n.Name, fmt.Sprint(n.Port))
}

// TryStart is like Start but returns the error.
func (c *Cluster) TryStart(n *Node) error {
	l, err := n.host.Listen(n.Port)
	if err != nil {
		return err
	}
	cfg := quorum.Config{
		NodeID: n.ID, DataDir: n.Dir,
		Advertised: quorum.Endpoint{Host: n.Name},
		Defaults:   controller.KafkaDefaults(),
		Dial:       n.host.Dial,
		Logger:     Logger(c.t, n.Name),
	}
	if c.change != nil {
		c.change(&cfg)
	}
	node, err := quorum.Open(cfg, l)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.Node, n.cancel, n.done = node, cancel, make(chan error, 1)
	go func() { n.done <- node.Run(ctx) }()
	return nil
}

// Terminate stops a node as SIGTERM does: it hands over leadership first.
func (c *Cluster) Terminate(n *Node) error {
	if n.Node == nil {
		return nil
	}
	n.cancel()
	err := <-n.done
	n.Node = nil
	return err
}

// Crash stops a node as SIGKILL does: its connections are reset, its port refuses, and leadership is not transferred.
func (c *Cluster) Crash(n *Node) {
	if n.Node == nil {
		return
	}
	c.Net.Kill(n.Name)
	if err := n.Node.Close(); err != nil {
		c.t.Errorf("close %s: %v", n.Name, err)
	}
	n.cancel()
	select {
	case <-n.done:
	case <-time.After(waitTimeout): // the test has already received from Done
	}
	n.Node = nil
}

// Done returns a channel that delivers the result of the node's Run once.
func (n *Node) Done() <-chan error { return n.done }

// Ended waits for a node to exit on its own, marks it stopped, and returns its error.
func (c *Cluster) Ended(n *Node) error {
	c.t.Helper()
	select {
	case err := <-n.done:
		n.Node = nil
		return err
	case <-time.After(waitTimeout):
		c.t.Fatalf("%s did not exit", n.Name)
		return nil
	}
}

// Stop crashes all nodes in the same instant, so that the last ones hold no election.
func (c *Cluster) Stop() {
	var hosts []string
	for _, n := range c.Running() {
		hosts = append(hosts, n.Name)
	}
	c.Net.Kill(hosts...)
	for _, n := range c.Nodes {
		c.Crash(n)
	}
}

// Running returns the nodes that are not stopped.
func (c *Cluster) Running() []*Node {
	var out []*Node
	for _, n := range c.Nodes {
		if n.Node != nil {
			out = append(out, n)
		}
	}
	return out
}

// Active returns the active controller, or nil. If several nodes report the role, the highest term wins.
func (c *Cluster) Active() *Node {
	var best *Node
	for _, n := range c.Running() {
		if s := n.Status(); s.Active && (best == nil || s.Term > best.Status().Term) {
			best = n
		}
	}
	return best
}

// Others returns the running nodes except n.
func (c *Cluster) Others(n *Node) []*Node {
	var out []*Node
	for _, o := range c.Running() {
		if o != n {
			out = append(out, o)
		}
	}
	return out
}

// Isolate partitions n from all other nodes.
func (c *Cluster) Isolate(n *Node) {
	for _, o := range c.Nodes {
		if o != n {
			c.Net.Partition(n.Name, o.Name)
		}
	}
}

// Heal undoes Isolate.
func (c *Cluster) Heal(n *Node) {
	for _, o := range c.Nodes {
		if o != n {
			c.Net.Rejoin(n.Name, o.Name)
		}
	}
}

// Await waits until the condition holds.
func (c *Cluster) Await(what string, ok func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for !ok() {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s\n%s", what, c.Describe())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// AwaitSame waits until all running nodes have the same lineage, metadata offset and digest (I1). A frozen node fails
// the test.
func (c *Cluster) AwaitSame() {
	c.t.Helper()
	c.Await("equal images", func() bool {
		// A node can claim the role during this check. The images from before its claim are equal, but outdated.
		active := c.Active()
		positions := map[string]bool{}
		for _, n := range c.Running() {
			s := n.Status()
			if s.Frozen != "" {
				c.t.Fatalf("%s: %s", n.Name, s.Frozen)
			}
			positions[position(s)] = true
		}
		return len(positions) == 1 && active != nil && c.Active() == active
	})
}

func position(s quorum.Status) string {
	if s.Image == nil {
		return "none"
	}
	return fmt.Sprintf("%s %d %s", s.Image.Lineage().ID, s.Image.NextOffset(), s.Image.Digest())
}

// Describe returns one status line per node, and the error of each node that has exited on its own.
func (c *Cluster) Describe() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		if n.Node == nil {
			fmt.Fprintf(&b, "%s: stopped\n", n.Name)
			continue
		}
		s := n.Status()
		fmt.Fprintf(&b, "%s: %s term %d, active %t, log %d, committed %d, snapshot %d, image %s, not ready %q\n",
			n.Name, s.RaftState, s.Term, s.Active, s.LastIndex, s.CommitIndex, s.SnapshotIndex, position(s), s.NotReady)
		select {
		case err := <-n.done:
			n.done <- err // for Crash and Ended
			fmt.Fprintf(&b, "%s has exited: %v\n", n.Name, err)
		default:
		}
	}
	return b.String()
}

// Conn returns a gRPC connection from a host to an address.
func (c *Cluster) Conn(from, addr string) *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.Net.Host(from).Dial))
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

// Logger returns a logger that is silent unless SKIFF_TEST_LOG names a level.
func Logger(t testing.TB, name string) hclog.Logger {
	level := os.Getenv("SKIFF_TEST_LOG")
	if level == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: t.Name() + "/" + name, Level: hclog.LevelFromString(level), Output: os.Stderr})
}
