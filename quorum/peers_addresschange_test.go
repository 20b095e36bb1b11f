package quorum_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// moveLimit is the promised time from the last new address that resolves to an active controller.
const moveLimit = 5 * time.Second

// awaitRegistered waits until every node's image has the current addresses of all nodes.
func awaitRegistered(c *quorumtest.Cluster) {
	c.Await("every node's address in every image", func() bool {
		for _, n := range c.Running() {
			for _, other := range c.Running() {
				r, ok := n.Image().Controller(other.ID)
				if !ok || r.Listeners[0].Address() != other.Addr {
					return false
				}
			}
		}
		return true
	})
}

// A node that restarts at a new address registers it with the controller.
func TestMovedNodeReturnsByItself(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		n := c.Others(c.Active())[1]
		c.Crash(n)
		mustRegister(t, c, 1)
		c.Move(n)
		start := time.Now()
		c.Start(n)
		c.Await("being ready", func() bool { return n.Status().Ready })
		if took := time.Since(start); took > moveLimit {
			t.Errorf("it took %s", took)
		}
		t.Logf("ready after %s", time.Since(start))
		awaitRegistered(c)
		c.AwaitSame()
	})
}

// The moved node lags, so only the other survivor can win. It needs the moved node's vote, and therefore its new
// address.
func TestMovedNodeReturnsWhenTheLeaderIsGone(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		leader := c.Active()
		moved := c.Others(leader)[0]
		c.Crash(moved)
		mustRegister(t, c, 1)
		c.Crash(leader)
		c.Move(moved)
		c.Start(moved)
		mustLeadInTime(t, c)
		mustRegister(t, c, 2)
		awaitRegistered(c)
		c.Start(leader)
		c.AwaitSame()
	})
}

// TestAllNodesMoveAtOnce: each is configured with the new addresses, as after a change of all host names.
func TestAllNodesMoveAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		var bootstrap []string
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.Bootstrap = bootstrap })
		awaitRegistered(c)
		c.Stop()
		for _, n := range c.Nodes {
			c.Move(n)
			bootstrap = append(bootstrap, n.Addr)
		}
		for _, n := range c.Nodes {
			c.Start(n)
		}
		mustLeadInTime(t, c)
		awaitRegistered(c)
		c.AwaitSame()
	})
}

// A container's host name resolves only inside it. The node falls back to the address given to init and, after a move,
// to its local IP address.
func TestGuessedHostNameIsReplacedByOneThatWorks(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.Advertised = quorum.Endpoint{Host: fmt.Sprintf("container%d", cfg.NodeID), HostGuessed: true}
		})
		awaitRegistered(c)
		for _, n := range c.Running() {
			if got := n.Status().ActiveController; got != c.Active().Addr {
				t.Errorf("%s names %s as the active controller, want %s", n.Name, got, c.Active().Addr)
			}
		}
		for range 3 { // including the leader
			n := c.Active()
			c.Crash(n)
			c.Move(n)
			c.Start(n)
			awaitRegistered(c)
		}
	})
}

// An unreachable address is never registered, and the node's status reports it. The node keeps serving under the
// address given to init.
func TestAddressThatDoesNotWorkIsNamed(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.Advertised.Host = "wrong" })
		for _, n := range c.Nodes {
			c.Await("the reason of "+n.Name, func() bool { return n.Status().NotRegistered != "" })
			s := n.Status()
			for _, want := range []string{"wrong:9093", "advertised.listeners", "refused"} {
				if !strings.Contains(s.NotRegistered, want) {
					t.Errorf("%q does not name %q", s.NotRegistered, want)
				}
			}
			if !s.Ready {
				t.Errorf("%s is not ready: %s", n.Name, s.NotReady)
			}
			if _, ok := n.Image().Controller(n.ID); ok {
				t.Errorf("%s is registered at an address that does not work", n.Name)
			}
		}
		for _, n := range c.Others(c.Active()) {
			if got := n.Status().ActiveController; got != c.Active().Addr {
				t.Errorf("%s names %s as the active controller, want %s", n.Name, got, c.Active().Addr)
			}
		}
	})
}

// --peer may point to a local tunnel, so it must not be advertised to brokers or tools.
func TestOverriddenAddressIsForDialingOnly(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		var tunneled atomic.Int32
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.Peers = map[int32]string{101: "tunnel:1", 102: "tunnel:2", 103: "tunnel:3"}
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if end, ok := strings.CutPrefix(address, "tunnel:"); ok {
					tunneled.Add(1)
					address = "c" + end + ":9093"
				}
				return dial(ctx, address)
			}
		})
		awaitRegistered(c)
		if tunneled.Load() == 0 {
			t.Fatal("no tunnel was used")
		}
		for _, n := range c.Nodes {
			conn := c.Conn("tool", n.Addr)
			s, err := quorumv1.NewQuorumServiceClient(conn).Status(t.Context(), &quorumv1.StatusRequest{})
			conn.Close()
			if err != nil {
				t.Fatal(err)
			}
			if s.GetActiveController() != c.Active().Addr {
				t.Errorf("%s names %s as the active controller", n.Name, s.GetActiveController())
			}
			for i, v := range s.GetVoters() {
				if v.GetAddress() != c.Nodes[i].Addr {
					t.Errorf("%s names %s for node %d", n.Name, v.GetAddress(), v.GetNodeId())
				}
			}
		}
	})
}

// Another program listens at the leader's old address.
// Only the address that the leader used last shows that it is dead.
func TestKilledLeaderThatHadMovedIsReplacedBeforeATimeout(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.Peers = map[int32]string{101: "old:1", 102: "old:1", 103: "old:1"}
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address != "old:1" {
					return dial(ctx, address)
				}
				conn, other := net.Pipe()
				return conn, other.Close()
			}
		})
		awaitRegistered(c)
		c.AwaitSame()
		c.Crash(c.Active())
		mustWriteWithin(t, c, 1, electionTimeout/2)
	})
}

// moveAll stops all nodes and gives them new addresses.
func moveAll(c *quorumtest.Cluster) {
	c.Stop()
	for _, n := range c.Nodes {
		c.Move(n)
	}
}

func startAll(c *quorumtest.Cluster) {
	for _, n := range c.Nodes {
		c.Start(n)
	}
}

// mustLeadInTime fails unless a controller is active within moveLimit of virtual time.
func mustLeadInTime(t *testing.T, c *quorumtest.Cluster) {
	t.Helper()
	start := time.Now()
	c.Await("a controller", func() bool { return c.Active() != nil })
	took := time.Since(start)
	t.Logf("a controller after %s", took)
	if took > moveLimit {
		t.Errorf("the election took %s, want at most %s", took, moveLimit)
	}
}

// relocation moves nodes to new ports. Each node's bootstrap servers then begin with a host that is switched off.
type relocation struct {
	// nodes is the size of the quorum, and moved is how many of them move.
	nodes, moved int
	// known is how many other nodes each node has in its bootstrap servers.
	known int
	// oldSilent makes the old addresses time out. Otherwise they refuse connections.
	oldSilent bool
	// unresolved is how long the new addresses do not resolve.
	unresolved time.Duration
}

// start returns the restarted cluster, and the time from which the new addresses resolve.
func (r relocation) start(t *testing.T) (*quorumtest.Cluster, time.Time) {
	configure := func(*quorum.Config) {}
	c := quorumtest.New(t, r.nodes, func(cfg *quorum.Config) { configure(cfg) })
	awaitRegistered(c)
	c.Stop()
	var before, after []string
	for _, n := range c.Nodes[:r.moved] {
		before = append(before, n.Addr)
		c.Move(n)
		after = append(after, n.Addr)
	}
	resolves := time.Now().Add(r.unresolved)
	for i, n := range c.Nodes {
		configure = func(cfg *quorum.Config) {
			cfg.Bootstrap = []string{"off:9093"}
			for k := range r.known {
				cfg.Bootstrap = append(cfg.Bootstrap, c.Nodes[(i+1+k)%r.nodes].Addr)
			}
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if slices.Contains(after, address) && time.Now().Before(resolves) {
					return nil, &net.DNSError{Err: "no such host", Name: address, IsNotFound: true}
				}
				if r.oldSilent && slices.Contains(before, address) {
					address = "off:9093"
				}
				return dial(ctx, address)
			}
		}
		c.Net.Partition(n.Name, "off")
		c.Start(n)
	}
	return c, resolves
}

func (r relocation) run(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, resolves := r.start(t)
		time.Sleep(time.Until(resolves) - time.Millisecond)
		if r.unresolved > time.Minute {
			s := c.Nodes[0].Status()
			if !strings.Contains(s.NotReady, "peer 102 unreachable") ||
				!strings.Contains(s.NotRegistered, "c2:9094: no such host") {
				t.Errorf("the status has %q and %q, want the peer and the DNS error", s.NotReady, s.NotRegistered)
			}
		}
		mustLeadInTime(t, c)
		awaitVoterSet(c, c.Nodes)
		t.Logf("all ready after %s", time.Since(resolves))
		awaitRegistered(c)
	})
}

func TestOneNodeMovesFromAHostThatIsOff(t *testing.T) {
	relocation{nodes: 3, moved: 1, oldSilent: true}.run(t)
}

func TestAllNodesMoveAndEachKnowsOneOther(t *testing.T) {
	t.Run("old addresses refuse", relocation{nodes: 5, moved: 5, known: 1}.run)
	t.Run("old addresses are silent", relocation{nodes: 5, moved: 5, known: 1, oldSilent: true}.run)
}

// The names appear at the worst time, just after the nodes have tried them.
func TestQuorumFormsWhenItsNamesAppear(t *testing.T) {
	const unresolved = 3*time.Second + 10*time.Millisecond
	t.Run("each knows all", relocation{nodes: 3, moved: 3, known: 2, unresolved: time.Minute + unresolved}.run)
	t.Run("each knows one other", relocation{nodes: 5, moved: 5, known: 1, oldSilent: true, unresolved: unresolved}.run)
}

// The nodes move one by one, and two of them restart. Their addresses are only in entries that need a leader to be
// applied.
func TestAddressesAreReadFromTheUnappliedLog(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		for _, n := range c.Nodes {
			awaitRegistered(c)
			c.Crash(n)
			c.Move(n)
			c.Start(n)
		}
		awaitRegistered(c)
		c.Stop()
		c.Move(c.Nodes[1]) // only this node can find the other, and its own registration is the newer one
		c.Start(c.Nodes[0])
		c.Start(c.Nodes[1])
		mustLeadInTime(t, c)
	})
}

// No node knows the new address of another. Announcing one node's address to the others is enough.
func TestAnnounceReconnectsNodesThatCannotFindEachOther(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		moveAll(c)
		startAll(c)
		moved := c.Nodes[0]
		announce := func(address string, dryRun, wantOK bool) {
			for _, n := range c.Others(moved) {
				conn := c.Conn("tool", n.Addr)
				_, err := quorumv1.NewQuorumServiceClient(conn).Announce(t.Context(), &quorumv1.AnnounceRequest{
					NodeId: moved.ID, DirectoryId: peerOf(moved).Directory.Bytes(), Address: address, DryRun: dryRun,
				})
				conn.Close()
				if (err == nil) != wantOK {
					t.Errorf("announce %q to %s: %v", address, n.Name, err)
				}
			}
		}
		for _, wrong := range []string{c.Nodes[1].Addr, "nowhere:1", ""} {
			announce(wrong, false, false)
		}
		announce(moved.Addr, true, true)
		time.Sleep(15 * time.Second)
		if c.Active() != nil {
			t.Fatal("a dry run or a wrong address has reconnected the nodes")
		}
		announce(moved.Addr, false, true)
		awaitRegistered(c)
		announce(moved.Addr, false, true)
		c.AwaitSame()
	})
}
