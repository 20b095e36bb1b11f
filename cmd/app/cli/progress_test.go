package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/cli/tooltest"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// runWithProgress runs a command with -o json, and checks that its standard output is exactly one JSON value.
func runWithProgress(t *testing.T, cmd *cobra.Command, stderr io.Writer, args ...string) {
	t.Helper()
	var stdout strings.Builder
	cmd.SetArgs(append(args, "-o", "json"))
	cmd.SetOut(&stdout)
	cmd.SetErr(output.ProgressOf(stderr))
	if err := cmd.ExecuteContext(t.Context()); err != nil || !json.Valid([]byte(stdout.String())) {
		t.Errorf("%s: %v\n%s", cmd.Use, err, &stdout)
	}
}

// expectFrame closes a terminal. One of its frames must match pattern, and the terminal must end with the text final.
func expectFrame(t *testing.T, term *tooltest.Terminal, pattern, final string) {
	t.Helper()
	frames, last := term.Close()
	if !slices.ContainsFunc(frames, regexp.MustCompile(pattern).MatchString) ||
		!regexp.MustCompile("^"+final+"$").MatchString(last) {
		t.Errorf("want a frame with %q and the end %q, got %q and %q", pattern, final, slices.Compact(frames), last)
	}
}

// stalledMove returns a cluster and a plan that adds two replicas to orders-0.
// One of them cannot copy until heal is called.
func stalledMove(t *testing.T) (c *brokerdtest.Cluster, plan string, heal func()) {
	c = brokerdtest.New(t, 1, 3, nil)
	c.CreateTopic("orders", 1, 1, nil)
	record := &kgo.Record{Topic: "orders", Value: make([]byte, 100<<10)}
	err := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression())).ProduceSync(t.Context(), record).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
	leader := c.Leader("orders", 0)
	stalled := c.Broker(leader.ID%3 + 1)
	c.Quorum.Net.Partition(leader.Name, stalled.Name)
	plan = filepath.Join(t.TempDir(), "plan.json")
	write(t, plan, []byte(`[{"topic": "orders", "partition": 0, "to": [1, 2, 3]}]`))
	return c, plan, func() { c.Quorum.Net.Rejoin(leader.Name, stalled.Name) }
}

func TestMovesShowTheirBytesOnATerminalAndInAPipe(t *testing.T) {
	t.Parallel()
	term := tooltest.OpenTerminal(t, 100, 24)
	var pipe strings.Builder
	for _, stderr := range []io.Writer{term.File, &pipe} {
		synctest.Test(t, func(t *testing.T) {
			c, plan, heal := stalledMove(t)
			time.AfterFunc(10*time.Second, heal)
			runWithProgress(t, toolOf(c.Quorum).command("reassign apply"), stderr, plan, "--wait")
			if p := c.Partition("orders", 0); len(p.Adding) > 0 {
				t.Errorf("the command has returned, but the partition is %+v", p)
			}
		})
	}
	expectFrame(t, term, `^moving  \[#{10}-{10}\]  50% \(100.1 KiB of 200.\d KiB\)  \ds\n    0 of 1 partitions are done; orders-0 waits for replica`, "all moves are done\n")
	text := pipe.String()
	if !strings.Contains(text, "moving: 50% (100.1 KiB of ") || strings.ContainsAny(text, "\x1b\r#") {
		t.Errorf("the pipe has received %q", text)
	}
}

func TestWaitFailsForAMoveThatIsLateOrCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, plan, _ := stalledMove(t)
		expectExit(t, toolOf(c.Quorum).command("reassign apply"), plan+" --wait --timeout 5s", exit.CodeUnhealthy,
			"continue in the background: 0 of 1 partitions are done")
		expectExit(t, toolOf(c.Quorum).command("reassign list"), "", exit.CodeOK, "50%     200.")
		cancelled := make(chan struct{})
		time.AfterFunc(5*time.Second, func() {
			defer close(cancelled)
			expectExit(t, toolOf(c.Quorum).command("reassign cancel"), "orders-0", exit.CodeOK, "orders-0")
		})
		expectExit(t, toolOf(c.Quorum).command("reassign list"),
			"--wait", exit.CodeFailed, "1 of 1 moves were cancelled or replaced")
		<-cancelled
	})
}

func TestBrokerWaitCountsTheReplicasInSync(t *testing.T) {
	t.Parallel()
	term := tooltest.OpenTerminal(t, 100, 24)
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 2, 2, nil)
		c.Isolate(c.Broker(2))
		c.AwaitISR("orders", 0, 1)
		time.AfterFunc(5*time.Second, func() { c.Heal(c.Broker(2)) })
		runWithProgress(t, toolOf(c.Quorum).command("broker wait"), term.File, "2")
	})
	expectFrame(t, term, `\[-{20}\]  0% \(0 of 2 replicas in sync\)  \ds\n    broker 2 is fenced`, "")
}

func TestReplaceShowsWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	term := tooltest.OpenTerminal(t, 100, 24)
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		k, old := toolOf(c), c.Others(c.Active())[0]
		n := c.Add(old.ID)
		runWithProgress(t, k.command("quorum replace"), term.File, fmt.Sprint(n.ID, "@", n.Addr))
	})
	expectFrame(t, term, `node 10\d  \ds\n    it votes after keeping up for 4s\n$`,
		"(the change is recorded.*\n)?node 10\\d votes with directory .*\n")
}

func TestRestoreShowsItsBytesAndSteps(t *testing.T) {
	t.Parallel()
	term := tooltest.OpenTerminal(t, 100, 24)
	path := filepath.Join(t.TempDir(), "full")
	if err := os.WriteFile(path, golden(t, "9-full.snapshot"), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		for _, n := range c.Nodes {
			c.Net.Delay(n.Name, "tool", 300*time.Millisecond)
		}
		cmd := toolOf(c).command("snapshot restore --timeout 1m")
		runWithProgress(t, cmd, term.File, path, "--voters", "101@c1:9093,102@c2:9093,103@c3:9093")
	})
	expectFrame(t, term, `uploading to node 103  \[#{20}\]  100% (?s:.*)committing  \[#{6}-{14}\]  33% \(1 of 3 nodes\)`,
		`[^\[]*next: skiff quorum confirm.*\n`)
}
