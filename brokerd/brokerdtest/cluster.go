// Package brokerdtest runs whole clusters, a real quorum and real brokers, on an in-memory network in one process.
// Inside a testing/synctest bubble their timeouts take no time:
//
//	synctest.Test(t, func(t *testing.T) {
//		c := brokerdtest.New(t, 1, 3, nil) // one quorum node, three brokers, all unfenced
//		c.CreateTopic("t", 6, 3, nil)
//		c.Crash(c.Leader("t", 0))
//		...
//	})
//
// See package quorumtest for the rules that apply inside a bubble.
package brokerdtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/recovery"
)

const (
	// kafkaPort is the port of every broker, each on its own host.
	kafkaPort = 9092
	// patience is the timeout of every wait, in the test's virtual time.
	patience = 60 * time.Second
	// look is the polling interval.
	look = 5 * time.Millisecond
)

// Cluster is a quorum and brokers in this process.
type Cluster struct {
	// Quorum is the quorum and the network.
	Quorum *quorumtest.Cluster
	// Brokers is ordered by id: broker 1 is Brokers[0].
	Brokers []*Broker

	t      testing.TB
	change func(*brokerd.Config)
}

// Broker is one broker, running or not.
type Broker struct {
	// Broker is the running broker; nil while it is stopped.
	*brokerd.Broker
	// ID of the broker.
	ID int32
	// Name of its host, b1 for broker 1.
	Name string
	// Dir is its data directory.
	Dir string

	host   *quorumtest.Host
	cancel context.CancelFunc
	done   chan error
}

// New starts a quorum and brokers, and waits until every broker is unfenced. If change is not nil, it can alter each
// broker's configuration. The cluster stops when the test ends.
func New(t testing.TB, controllers, brokers int, change func(*brokerd.Config)) *Cluster {
	t.Helper()
	return NewWith(t, controllers, brokers, change, nil)
}

// NewWith is like New, but can also change the configuration of the quorum nodes.
func NewWith(t testing.TB, controllers, brokers int, change func(*brokerd.Config), quorumChange func(*quorum.Config)) *Cluster {
	t.Helper()
	c := &Cluster{Quorum: quorumtest.New(t, controllers, quorumChange), t: t, change: change}
	for i := range brokers {
		name := fmt.Sprintf("b%d", i+1)
		c.Brokers = append(c.Brokers, &Broker{
			ID: int32(i + 1), Name: name, Dir: filepath.Join(t.TempDir(), name), host: c.Quorum.Net.Host(name),
		})
	}
	t.Cleanup(c.stop)
	for _, b := range c.Brokers {
		c.Start(b)
	}
	c.AwaitReady()
	return c
}

// Start starts a broker that is stopped; it does not wait until it is ready.
func (c *Cluster) Start(b *Broker) {
	c.t.Helper()
	if err := c.TryStart(b); err != nil {
		c.t.Fatalf("start %s: %v", b.Name, err)
	}
}

// TryStart is like Start, but returns the error.
func (c *Cluster) TryStart(b *Broker) error {
	broker, err := brokerd.Open(c.config(b))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.Broker, b.cancel, b.done = broker, cancel, make(chan error, 1)
	go func() { b.done <- broker.Run(ctx) }()
	return nil
}

func (c *Cluster) config(b *Broker) brokerd.Config {
	cfg := brokerd.Config{
		NodeID: b.ID, Dirs: []string{b.Dir}, ControlledShutdown: true, AutoCreateTopics: true,
		Listeners: []brokerd.Listener{{Name: "PLAINTEXT", Address: net.JoinHostPort(b.Name, strconv.Itoa(kafkaPort))}},
		Listen: func(address string) (net.Listener, error) {
			_, port, err := net.SplitHostPort(address)
			if err != nil {
				return nil, err
			}
			n, err := strconv.Atoi(port)
			if err != nil {
				return nil, err
			}
			return b.host.Listen(n)
		},
		Dial: b.host.Dial, Logger: quorumtest.Logger(c.t, b.Name),
	}
	for _, n := range c.Quorum.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	if c.change != nil {
		c.change(&cfg)
	}
	return cfg
}

// Crash stops a broker as SIGKILL does.
func (c *Cluster) Crash(b *Broker) {
	c.t.Helper()
	if b.Broker == nil {
		return
	}
	c.Quorum.Net.Reset(b.Name)
	b.Kill()
	if err := <-b.done; !errors.Is(err, brokerd.ErrKilled) {
		c.t.Errorf("crash %s: %v", b.Name, err)
	}
	b.cancel()
	b.Broker = nil
}

// Terminate stops a broker as SIGTERM does and returns what its Run returned.
func (c *Cluster) Terminate(b *Broker) error {
	if b.Broker == nil {
		return nil
	}
	b.cancel()
	err := <-b.done
	b.Broker = nil
	return err
}

// Ended waits until a broker exits by itself, and returns its error.
func (c *Cluster) Ended(b *Broker) error {
	c.t.Helper()
	select {
	case err := <-b.done:
		b.cancel()
		b.Broker = nil
		return err
	case <-time.After(patience):
		c.t.Fatalf("%s does not end", b.Name)
		return nil
	}
}

func (c *Cluster) stop() {
	for _, b := range c.Brokers {
		c.Crash(b)
	}
}

// Running returns the running brokers.
func (c *Cluster) Running() []*Broker {
	var out []*Broker
	for _, b := range c.Brokers {
		if b.Broker != nil {
			out = append(out, b)
		}
	}
	return out
}

// Isolate disconnects a broker from all other nodes, in both directions. Clients still reach it.
func (c *Cluster) Isolate(b *Broker) { c.eachPeer(b, c.Quorum.Net.Partition) }

// Heal ends Isolate.
func (c *Cluster) Heal(b *Broker) { c.eachPeer(b, c.Quorum.Net.Rejoin) }

func (c *Cluster) eachPeer(b *Broker, do func(a, b string)) {
	for _, other := range c.Brokers {
		if other != b {
			do(b.Name, other.Name)
		}
	}
	for _, n := range c.Quorum.Nodes {
		do(b.Name, n.Name)
	}
}

// Await waits until the condition holds.
func (c *Cluster) Await(what string, ok func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(patience)
	for !ok() {
		if time.Now().After(deadline) {
			c.t.Fatalf("waited %s for %s\n%s", patience, what, c.Describe())
		}
		time.Sleep(look)
	}
}

// AwaitReady waits until every running broker serves.
func (c *Cluster) AwaitReady() {
	c.t.Helper()
	c.Await("every broker to be ready", func() bool {
		for _, b := range c.Running() {
			if !b.Status().Ready {
				return false
			}
		}
		return true
	})
}

// AwaitSame waits until all running processes have the same lineage, metadata offset and digest (I1).
func (c *Cluster) AwaitSame() {
	c.t.Helper()
	c.Quorum.AwaitSame()
	c.Await("every broker to have the quorum's image", func() bool {
		want := c.Image()
		for _, b := range c.Running() {
			img := b.Status().Image
			if img == nil || img.NextOffset() != want.NextOffset() {
				return false
			}
			if img.Lineage().ID != want.Lineage().ID || img.Digest() != want.Digest() {
				c.t.Fatalf("I1: %s has digest %s at metadata offset %d, the quorum %s",
					b.Name, img.Digest(), img.AppliedOffset(), want.Digest())
			}
		}
		return true
	})
}

// Image is the newest image of the quorum.
func (c *Cluster) Image() *fsm.Image {
	var newest *fsm.Image
	for _, n := range c.Quorum.Running() {
		if img := n.Status().Image; img != nil && (newest == nil || img.NextOffset() > newest.NextOffset()) {
			newest = img
		}
	}
	return newest
}

// Describe returns the state of every node, for failure messages.
func (c *Cluster) Describe() string {
	out := c.Quorum.Describe()
	for _, b := range c.Running() {
		s := b.Status()
		out += fmt.Sprintf("\n%s: %s, epoch %d, metadata offset %d, not ready: %q, %+v",
			b.Name, s.State, s.BrokerEpoch, s.Applied, s.NotReady, s.Replicas)
	}
	if img := c.Image(); img != nil {
		out += "\n" + fsm.Describe(img)
	}
	return out
}

// Twin returns a second broker with the same id as b, but with its own host and directory. It stops when the test ends.
func (c *Cluster) Twin(b *Broker) *Broker {
	return c.add(&Broker{ID: b.ID, Name: b.Name + "-twin", Dir: filepath.Join(c.t.TempDir(), b.Name+"-twin")})
}

// Adopt moves a stopped broker of another cluster into this cluster, with its directory.
func (c *Cluster) Adopt(b *Broker) *Broker {
	return c.add(&Broker{ID: b.ID, Name: b.Name + "-moved", Dir: b.Dir})
}

func (c *Cluster) add(b *Broker) *Broker {
	b.host = c.Quorum.Net.Host(b.Name)
	c.Brokers = append(c.Brokers, b)
	return b
}

// DestroyQuorum kills every quorum node and destroys its disk.
func (c *Cluster) DestroyQuorum() {
	c.t.Helper()
	for _, n := range c.Quorum.Nodes {
		c.Quorum.Crash(n)
		if err := os.RemoveAll(n.Dir); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Restore restores img on the destroyed nodes, replacing the lost cluster. The witnesses show how far that cluster had
// advanced.
func (c *Cluster) Restore(img *fsm.Image, witnesses ...*fsm.Image) bootstrap.Restored {
	c.t.Helper()
	r := bootstrap.Restoration{Image: img, Replace: true, GoBack: true}
	for _, w := range witnesses {
		r.Witnesses = append(r.Witnesses, recovery.FromImage("witness", recovery.NoBroker, w))
	}
	return c.restore(r)
}

// RestoreElsewhere is like Restore, but creates a different cluster.
func (c *Cluster) RestoreElsewhere(img *fsm.Image) bootstrap.Restored {
	c.t.Helper()
	return c.restore(bootstrap.Restoration{Image: img})
}

func (c *Cluster) restore(r bootstrap.Restoration) bootstrap.Restored {
	c.t.Helper()
	for _, n := range c.Quorum.Nodes {
		c.Quorum.Start(n)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	done, err := bootstrap.Restore(ctx, c.Quorum.Voters(), r, c.Quorum.BootstrapOptions())
	if err != nil {
		c.t.Fatalf("restore: %v", err)
	}
	c.Quorum.Await("an open claim", func() bool { return c.Quorum.Active() != nil })
	return done
}

// AwaitElected waits until no partition awaits inventories.
func (c *Cluster) AwaitElected() {
	c.t.Helper()
	c.Await("every partition to have a leader", func() bool {
		img := c.Image()
		return img.NumAwaiting() == 0 && img.NumLeaderless() == 0
	})
}

// Confirm confirms the lineage of the quorum.
func (c *Cluster) Confirm() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	resp, err := c.Controller().ConfirmLineage(ctx,
		&controllerv1.ConfirmLineageRequest{Lineage: c.Image().Lineage().ID.Proto()})
	if err == nil && resp.GetError() == nil {
		c.AwaitSame()
		return
	}
	c.t.Fatalf("confirm: %v, %v", resp.GetError(), err)
}
