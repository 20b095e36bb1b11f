package command

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// nodeFlags are the flags of every node verb.
type nodeFlags struct {
	data   string
	format output.Format
	force  bool
	wait   time.Duration // how long restart waits for brokers to be in sync
}

func nodeCommand() *cobra.Command {
	f := &nodeFlags{format: output.Table}
	cmd := group("node", "Look at and disturb the processes of a cluster that `skiff up` runs")
	cmd.PersistentFlags().StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of the cluster (SKIFF_DATA)")
	cmd.PersistentFlags().VarP(&f.format, "output", "o", "format of the result")
	cmd.AddCommand(f.list())
	for _, v := range []struct{ verb, short string }{
		{localcluster.Kill, "End nodes with SIGKILL, after asking each whether this process is it"},
		{localcluster.Stop, "Stop nodes with SIGTERM and wait for them"},
		{localcluster.Pause, "Freeze nodes with SIGSTOP"},
		{localcluster.Resume, "Let paused nodes go on (SIGCONT)"},
		{localcluster.Restart, "Start nodes, stopping them first if they run"},
		{localcluster.Isolate, "Unplug the cables of nodes: they reach nobody, nobody reaches them (skiff up --network-namespaces)"},
		{localcluster.Heal, "Plug the cables of nodes in again, and undo every other cut of their wires"},
	} {
		cmd.AddCommand(f.verb(v.verb, v.short))
	}
	return cmd
}

func (f *nodeFlags) list() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes and their processes", Args: none,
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
		Use: verb + " NAME...", Short: short, Args: some,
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
				return f.awaitRestarted(cmd, nodes)
			}
			return err
		},
	}
	if verb == localcluster.Kill {
		cmd.Flags().BoolVar(&f.force, "force", false, "kill without asking the node who it is")
	}
	if verb == localcluster.Restart {
		cmd.Flags().DurationVar(&f.wait, "wait", 15*time.Second, "how long to wait for restarted brokers to rejoin their ISRs; 0 returns at once")
	}
	return cmd
}
