package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func votersFlag(nodes ...*quorumtest.Node) string {
	var list []string
	for _, n := range nodes {
		list = append(list, fmt.Sprintf("%d@%s", n.ID, n.Addr))
	}
	return "--voters " + strings.Join(list, ",")
}

func TestApplyDryRunEndsLikeTheRealRun(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		args func(*quorumtest.Cluster) string
		code int
		text string
	}{
		"an addition allows the removal": {func(c *quorumtest.Cluster) string {
			return votersFlag(c.Add(104), c.Nodes[0], c.Nodes[1])
		}, exit.CodeOK, "remove  103"},
		"the second removal uses up the margin": {func(c *quorumtest.Cluster) string {
			return votersFlag(c.Add(104), c.Nodes[0])
		}, exit.CodeRefused, "remove node 103: without node 103, 2 of 2 voters would be healthy"},
		"the margin is given up": {func(c *quorumtest.Cluster) string {
			return votersFlag(c.Nodes[0]) + " --accept-no-margin"
		}, exit.CodeOK, "remove  103"},
		"a dead voter stays": {func(c *quorumtest.Cluster) string {
			c.Crash(c.Nodes[0])
			return votersFlag(c.Add(104), c.Nodes[0]) + " --accept-no-margin"
		}, exit.CodeRefused, "remove node 103: without node 103, 1 of 2 voters would be healthy"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := quorumtest.New(t, 3, nil)
				args := test.args(c)
				time.Sleep(15 * time.Second)
				before := c.Active().Status().LastIndex
				expectExit(t, toolOf(c).command("quorum apply"), args+" --dry-run", test.code, test.text)
				if after := c.Active().Status().LastIndex; after != before {
					t.Errorf("the dry run has written %d entries", after-before)
				}
				expectExit(t, toolOf(c).command("quorum apply"), args, test.code, test.text)
			})
		})
	}
}

func TestApplyDryRunChecksAnInit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 1, nil)
		expectExit(t, toolOf(c).command("quorum apply"), "--dry-run --voters 102@c1:9093", exit.CodeRefused, "101")
		expectExit(t, toolOf(c).command("quorum apply"), "--dry-run --voters 101@c1:9093", exit.CodeOK, "init")
		expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeUnhealthy, "the quorum is not initialised")
	})
}

// The controller accepts each addition alone. Together with the old voter, which leaves last, they are one too many.
func TestApplyChecksTheVoterLimitFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		old := toolOf(c)
		for i := range int32(controller.MaxVoters) {
			c.Add(102 + i)
		}
		expectExit(t, old.command("quorum apply"), votersFlag(c.Nodes[2:]...)+" --dry-run", exit.CodeOK, "remove  101")
		for _, flag := range []string{" --dry-run", ""} {
			expectExit(t, old.command("quorum apply"), votersFlag(c.Nodes[1:]...)+flag, exit.CodeRefused, "limit of 15 voters")
		}
		for target := range c.Active().Image().QuorumVoters() {
			t.Errorf("the command has started to change node %d", target.ID)
		}
	})
}

func TestMembershipCommandsRejectInvalidNodes(t *testing.T) {
	for _, line := range []string{
		"add 104", "add 104@c4", "add 4@a:1,5@b:1", "replace c3", "remove 103@c3:9093",
		"remove 4294967399", "apply", "apply --voters 1@a:1,1@b:1",
	} {
		code, _, stderr := skiff(t, strings.Fields("quorum "+line+" --controllers 127.0.0.1:1")...)
		if code != exit.CodeUsage {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
}
