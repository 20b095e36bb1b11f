package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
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
	cmd.PersistentFlags().StringVar(&f.data, "data", session.DataDefault(),
		"`DIRECTORY` of the local cluster (env SKIFF_DATA)")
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
		cmd.Flags().DurationVar(&f.wait, "wait", 15*time.Second,
			"how long to wait for restarted brokers to rejoin their ISRs; 0 returns at once")
	}
	return cmd
}

// errExited is returned when a restarted node has ended with an error that another restart cannot repair.
var errExited = errors.New("exited and stays down")

// awaitRestarted waits until the brokers among the nodes are back in all their ISRs, so that it is safe to restart the
// next one. A timeout is only a warning: the restart has succeeded, and the cause may be another node that is down.
// A broker that exits and stays down is an error.
func (f *nodeFlags) awaitRestarted(cmd *cobra.Command, up *localcluster.Client, nodes []localcluster.Node) error {
	cluster, err := localcluster.ReadState(f.data)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.wait)
	defer cancel()
	target := session.Local(f.data, f.wait)
	for _, spec := range cluster.Nodes {
		restarted := slices.ContainsFunc(nodes, func(n localcluster.Node) bool { return n.Name == spec.Name })
		if !restarted || spec.Role != localcluster.Broker {
			continue
		}
		err := awaitInSync(ctx, target, spec, up)
		if errors.Is(err, errExited) {
			return exit.Failed("repair the cause, and restart it again", "%w", err)
		}
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is not in sync after %s: %v; see `skiff explain broker %d`\n",
				spec.Name, f.wait, err, spec.ID)
		}
	}
	return nil
}

// awaitInSync polls until checkInSync succeeds. On a timeout it returns the last reason that it found.
func awaitInSync(ctx context.Context, s *session.Session, spec localcluster.Spec, up *localcluster.Client) error {
	ticker := time.NewTicker(voters.NodePoll)
	defer ticker.Stop()
	reason := checkInSync(ctx, s, spec)
	for reason != nil {
		select {
		case <-ctx.Done():
			return reason
		case <-ticker.C:
		}
		nodes, err := up.List(ctx)
		for _, n := range nodes {
			if n.Name == spec.Name && n.ExitCause != "" {
				return fmt.Errorf("%s %w: %s", n.Name, errExited, n.ExitCause)
			}
		}
		if err == nil {
			err = checkInSync(ctx, s, spec)
		}
		if ctx.Err() == nil {
			reason = err
		}
	}
	return nil
}

// checkInSync returns nil if the broker is ready and in all its ISRs. It queries the process first, because the
// metadata may still show the ISRs of the previous process.
func checkInSync(ctx context.Context, s *session.Session, spec localcluster.Spec) error {
	status, err := localcluster.FetchStatus(ctx, spec)
	if err != nil {
		return err
	}
	if !status.Ready {
		return errors.New(status.NotReadyReason)
	}
	img, err := s.ImageAt(ctx, "")
	if err != nil {
		return err
	}
	return brokerd.CheckInSync(img, spec.ID)
}
