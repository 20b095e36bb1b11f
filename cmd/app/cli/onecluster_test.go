package cli

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// slowNodeGrace is the delay that a command allows for a silent node.
const slowNodeGrace = 200 * time.Millisecond

// finderOf returns a finder with the addresses of all nodes of a cluster in a bubble.
func finderOf(c *quorumtest.Cluster) *finder {
	f := &finder{dial: c.Net.Host("tool").Dial, timeout: 10 * time.Second, format: output.Table, stderr: io.Discard}
	for _, n := range c.Nodes {
		f.controllers = append(f.controllers, n.Addr)
	}
	return f
}

// expectExit runs a command, and checks its exit code and that its output contains text. It returns the output.
func expectExit(t *testing.T, cmd *cobra.Command, args string, code int, text string) string {
	t.Helper()
	var out, stdout strings.Builder
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(strings.Fields(args))
	cmd.SetOut(io.MultiWriter(&out, &stdout))
	cmd.SetErr(&out)
	if got := config.Report(&out, "skiff", cmd.ExecuteContext(t.Context())); got != code || !strings.Contains(out.String(), text) {
		t.Errorf("%s %s: exit code %d, want %d with %q\n%s", cmd.Name(), args, got, code, text, &out)
	}
	expectNarrow(t, cmd.Name(), strings.Fields(args), stdout.String())
	return out.String()
}

// mistypedFinder is like finderOf, but its third address leads to the other cluster.
func mistypedFinder(own, other *quorumtest.Cluster) *finder {
	f := finderOf(own)
	f.controllers[2] = "typo:9093"
	f.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == "typo:9093" {
			return other.Net.Host("tool").Dial(ctx, other.Nodes[0].Addr)
		}
		return own.Net.Host("tool").Dial(ctx, address)
	}
	return f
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
		for args, command := range map[string]func(*finder) *cobra.Command{
			"101": (*finder).quorumRemove, "103": (*finder).quorumReplace, "--to 102": (*finder).quorumTransfer,
			"--voters 101@c1:9093": (*finder).quorumApply, "orders --yes": (*finder).topicDelete, "orders --dry-run": (*finder).topicDelete,
		} {
			expectExit(t, command(mistypedFinder(own, other)), args, exit.CodeRefused, "typo:9093 to cluster "+other.Nodes[0].Status().ClusterID)
		}
		expectExit(t, mistypedFinder(own, other).quorumStatus(), "", exit.CodeUnhealthy, "typo:9093 belongs to cluster")
		report, err := mistypedFinder(own, other).examine(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		checkCause(t, report.Problems, finding.WrongCluster, "correct the address")
	})
}

func TestClusterThatRespondsLateIsNeverUsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own, other := quorumtest.New(t, 3, nil), quorumtest.New(t, 1, nil)
		other.Net.Delay("c1", "tool", 2*slowNodeGrace)
		f := mistypedFinder(own, other)
		for range 2 { // a command may make several clients
			c, _, err := f.quorum(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			own.Stop()
			if _, err := f.activeMembership(t.Context(), c); err == nil {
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
		expectExit(t, mistypedFinder(own, other).quorumRemove(), "103", exit.CodeRefused, "two quorums")
	})
}

// The durations are exact, because time in a bubble passes only while every goroutine waits.
func TestMissingNodesBarelyDelayACommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		check := func(what string, limit time.Duration) {
			start := time.Now()
			tool, _, err := finderOf(c).quorum(t.Context())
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
