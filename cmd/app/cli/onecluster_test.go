package cli

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// slowNodeGrace is the delay that a command allows for a silent node.
const slowNodeGrace = 200 * time.Millisecond

// mistypedTool is like toolOf, but its third address leads to the other cluster.
func mistypedTool(own, other *quorumtest.Cluster) *tool {
	k := toolOf(own)
	k.controllers[2] = "typo:9093"
	k.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == "typo:9093" {
			return other.Net.Host("tool").Dial(ctx, other.Nodes[0].Addr)
		}
		return own.Net.Host("tool").Dial(ctx, address)
	}
	return k
}

func TestCommandsRefuseAddressesOfTwoClusters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own, other := quorumtest.New(t, 3, nil), quorumtest.Start(t, 1, nil)
		other.Crash(other.Nodes[0])
		other.Move(other.Nodes[0]) // both networks use the same names
		other.Start(other.Nodes[0])
		other.Init()
		other.AwaitSame()
		for _, n := range own.Nodes {
			own.Net.Delay(n.Name, "tool", 2*slowNodeGrace) // the wrong cluster responds long before the right one
		}
		refusal := "typo:9093 to cluster " + other.Nodes[0].Status().ClusterID
		for _, line := range []string{
			"quorum remove 101", "quorum replace 103", "quorum transfer --to 102", "quorum apply --voters 101@c1:9093",
			"topic delete orders --yes", "topic delete orders --dry-run",
		} {
			expectExit(t, mistypedTool(own, other).command(line), "", exit.CodeRefused, refusal)
		}
		expectExit(t, mistypedTool(own, other).command("quorum status"),
			"", exit.CodeUnhealthy, "typo:9093 belongs to cluster")
		checkCause(t, mistypedTool(own, other), finding.WrongCluster, "correct the address")
	})
}

func TestClusterThatRespondsLateIsNeverUsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own, other := quorumtest.New(t, 3, nil), quorumtest.New(t, 1, nil)
		other.Net.Delay("c1", "tool", 2*slowNodeGrace)
		s := mistypedTool(own, other).session()
		for range 2 { // a command may make several clients
			c, _, err := s.Quorum(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			own.Stop()
			ctx, cancel := context.WithTimeout(t.Context(), s.Timeout)
			_, err = c.ActiveStatus(ctx)
			if cancel(); err == nil {
				t.Error("the client has used the other cluster")
			}
			c.Close()
		}
	})
}

func TestCommandsRefuseAddressesOfTwoQuorums(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own, other := quorumtest.New(t, 3, nil), quorumtest.Start(t, 1, nil)
		opts := other.BootstrapOptions()
		opts.ClusterID = own.Nodes[0].Status().ClusterID
		if _, err := bootstrap.Init(t.Context(), other.Voters(), opts); err != nil {
			t.Fatal(err)
		}
		own.Crash(own.Nodes[2])
		own.Await("two active controllers", func() bool { return own.Active() != nil && other.Active() != nil })
		expectExit(t, mistypedTool(own, other).command("quorum remove"), "103", exit.CodeRefused, "two quorums")
	})
}

// The durations are exact, because time in a bubble passes only while every goroutine waits.
func TestMissingNodesBarelyDelayACommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		check := func(what string, limit time.Duration) {
			start := time.Now()
			tool, _, err := toolOf(c).session().Quorum(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer tool.Close()
			if took := time.Since(start); took > limit || tool.ClusterID() == "" {
				t.Errorf("%s: found cluster %q in %s, want at most %s", what, tool.ClusterID(), took, limit)
			}
		}
		c.Crash(c.Nodes[0])
		check("one dead", 0)
		c.Net.Partition("tool", "c1")
		check("one silent", slowNodeGrace)
		c.Net.Partition("tool", "c2")
		check("two silent", slowNodeGrace)
	})
}
