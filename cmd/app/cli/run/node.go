package run

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// nodeFlags holds the flags of the `skiff node` commands.
type nodeFlags struct {
	data   string
	format output.Format
	force  bool
	wait   time.Duration // how long restart waits for brokers to be in sync
}

// NodeCommand returns `skiff node`.
func NodeCommand() *cobra.Command {
	f := &nodeFlags{format: output.Table}
	cmd := session.ParentCommand("node", "List, stop and restart the nodes of a local cluster started by `skiff up`")
	cmd.PersistentFlags().StringVar(&f.data, "data", session.DataDefault(), "`DIRECTORY` of the local cluster (env SKIFF_DATA)")
	cmd.PersistentFlags().VarP(&f.format, "output", "o", "output format")
	cmd.AddCommand(f.list())
	for _, v := range []struct{ verb, short string }{
		{localcluster.Kill, "Kill nodes (SIGKILL), after checking that each pid belongs to its node"},
		{localcluster.Stop, "Stop nodes (SIGTERM) and wait until they exit"},
		{localcluster.Pause, "Pause nodes (SIGSTOP)"},
		{localcluster.Resume, "Resume paused nodes (SIGCONT)"},
		{localcluster.Restart, "Start or restart nodes, and wait until brokers are back in sync"},
		{localcluster.Isolate, "Disconnect nodes from the network (requires skiff up --network-namespaces)"},
		{localcluster.Heal, "Reconnect nodes to the network"},
	} {
		cmd.AddCommand(f.verb(v.verb, v.short))
	}
	return cmd
}

func (f *nodeFlags) list() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes and their processes", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := localcluster.NewClient(f.data)
			if err != nil {
				return err
			}
			nodes, err := client.List(cmd.Context())
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), f.format, nodes, localcluster.Table(nodes))
		},
	}
}

func (f *nodeFlags) verb(verb, short string) *cobra.Command {
	cmd := &cobra.Command{
		Use: verb + " NAME...", Short: short, Args: session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := localcluster.NewClient(f.data)
			if err != nil {
				return err
			}
			nodes, err := client.DoAll(cmd.Context(), args, verb, f.force)
			if len(nodes) > 0 || err == nil {
				err = errors.Join(output.Print(cmd.OutOrStdout(), f.format, nodes, localcluster.Table(nodes)), err)
			}
			if err == nil && verb == localcluster.Restart && f.wait > 0 {
				return f.awaitRestarted(cmd, client, nodes)
			}
			return err
		},
	}
	if verb == localcluster.Kill {
		cmd.Flags().BoolVar(&f.force, "force", false, "skip the check that the pid belongs to the node")
	}
	if verb == localcluster.Restart {
		cmd.Flags().DurationVar(&f.wait, "wait", 15*time.Second, "how long to wait for restarted brokers to rejoin their ISRs; 0 returns at once")
	}
	return cmd
}
