package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// tool runs the command line against a cluster in a bubble.
type tool struct {
	dial                   tlsfiles.DialFunc
	controllers, bootstrap []string
}

// toolOf returns a tool with the addresses of all quorum nodes.
func toolOf(c *quorumtest.Cluster) *tool {
	k := &tool{dial: c.Net.Host("tool").Dial}
	for _, n := range c.Nodes {
		k.controllers = append(k.controllers, n.Addr)
	}
	return k
}

// brokersTool returns a tool with only --bootstrap-server.
func brokersTool(c *brokerdtest.Cluster) *tool {
	k := &tool{dial: c.Quorum.Net.Host("tool").Dial}
	for _, b := range c.Brokers {
		k.bootstrap = append(k.bootstrap, b.Name+":9092")
	}
	return k
}

// command returns a command that runs skiff with the words of line, the tool's addresses and its own arguments.
func (k *tool) command(line string) *cobra.Command {
	return &cobra.Command{
		Use: line, DisableFlagParsing: true, SilenceErrors: true, SilenceUsage: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			words := strings.Fields(line)
			for flag, list := range map[string][]string{"--controllers": k.controllers, "--bootstrap-server": k.bootstrap} {
				if len(list) > 0 {
					words = append(words, flag, strings.Join(list, ","))
				}
			}
			root := Command()
			root.SetArgs(append(words, args...))
			root.SetIn(cmd.InOrStdin())
			root.SetOut(cmd.OutOrStdout())
			root.SetErr(cmd.ErrOrStderr())
			return root.ExecuteContext(session.WithDial(cmd.Context(), k.dial))
		},
	}
}

// output returns the standard output of a command line, whatever its exit code.
func (k *tool) output(t *testing.T, line string) string {
	t.Helper()
	var stdout strings.Builder
	cmd := k.command(line)
	cmd.SetArgs([]string{})
	cmd.SetOut(&stdout)
	cmd.SetErr(io.Discard)
	if err := cmd.ExecuteContext(t.Context()); stdout.Len() == 0 {
		t.Fatalf("%s printed nothing: %v", line, err)
	}
	return stdout.String()
}

// session returns a session with the tool's addresses.
func (k *tool) session() *session.Session {
	return &session.Session{Dial: k.dial, Controllers: k.controllers, Bootstrap: k.bootstrap, Timeout: 10 * time.Second}
}

// expectExit runs a command, and checks its exit code and that its output contains text. It returns the output.
func expectExit(t *testing.T, cmd *cobra.Command, args string, code int, text string) string {
	t.Helper()
	var out, stdout strings.Builder
	cmd.SetArgs(strings.Fields(args))
	cmd.SetOut(io.MultiWriter(&out, &stdout))
	cmd.SetErr(&out)
	got := config.Report(&out, "skiff", cmd.ExecuteContext(t.Context()))
	if got != code || !strings.Contains(out.String(), text) {
		t.Errorf("%s %s: exit code %d, want %d with %q\n%s", cmd.Use, args, got, code, text, &out)
	}
	expectNarrow(t, "skiff", strings.Fields(cmd.Use+" "+args), stdout.String())
	return out.String()
}
