package skifftest

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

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

// Brokers sets the number of brokers. The default is 1. Topics get one replica per broker, up to three. With three or more
// brokers, min.insync.replicas is 2.
func Brokers(n int) Option { return Option{func(o *localcluster.Options) { o.Brokers = n }} }

// Controllers sets the number of quorum nodes. The default is 1. With more, the first election adds up to a second to the start.
func Controllers(n int) Option { return Option{func(o *localcluster.Options) { o.Controllers = n }} }

// Config sets a key of server.properties on every node, for example Config("num.partitions", "6").
func Config(key, value string) Option {
	return Option{func(o *localcluster.Options) { o.Set = append(o.Set, key+"="+strings.ReplaceAll(value, `\`, `\\`)) }}
}

// NetworkFaults enables [Node.Cut] by running each node in its own network namespace. This needs Linux, root and the ip command.
// Without them, [Start] skips the test.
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
