package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/daemon"
)

func checkCommand(role config.Role) *cobra.Command {
	cmd := &cobra.Command{Use: role.String(), Short: "Validate the configuration and addresses of " + role.String(), Args: noArgs}
	flags := config.AddFlags(cmd.Flags(), role)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		warnings, err := checkConfig(cmd.Context(), role, in)
		if err != nil {
			return err
		}
		for _, w := range warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
		}
		fmt.Fprintln(cmd.OutOrStdout(), "ok")
		return nil
	}
	return cmd
}

// checkConfig loads a configuration as the node would, and checks its addresses against DNS and the quorum.
func checkConfig(ctx context.Context, role config.Role, in config.Input) (warnings []string, err error) {
	if role == config.RoleQuorum {
		q, err := config.LoadQuorum(in)
		if err != nil {
			return nil, err
		}
		return append(q.Warnings, daemon.CheckAddresses(ctx, q.CheckAddresses)...), nil
	}
	b, err := config.LoadBroker(in)
	if err != nil {
		return nil, err
	}
	unreachable, conflicts := daemon.CheckQuorum(ctx, b)
	return slices.Concat(b.Warnings, daemon.CheckAddresses(ctx, b.CheckAddresses), unreachable, conflicts), nil
}
