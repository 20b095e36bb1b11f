package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/daemon"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// configCommand groups the commands for node configuration and for dynamic configs. check and print have one subcommand
// per role, because the roles have different flags.
func configCommand() *cobra.Command {
	cmd := parentCommand("config", "Check a node's configuration, or change topic and broker configs")
	check := parentCommand("check", "Validate a node's configuration without starting the node")
	show := parentCommand("print", "Print every config key of a node with its value and source")
	for _, role := range []config.Role{config.RoleQuorum, config.RoleBroker} {
		check.AddCommand(checkCommand(role))
		show.AddCommand(printCommand(role))
	}
	cmd.AddCommand(check, show)
	cmd.AddCommand(configVerbs()...)
	return cmd
}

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

// printedValue is one key in the output of print.
type printedValue struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
	Doc    string `json:"doc"`
}

func printCommand(role config.Role) *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{Use: role.String(), Short: "Print the configuration of " + role.String(), Args: noArgs}
	flags := config.AddFlags(cmd.Flags(), role)
	cmd.Flags().VarP(&format, "output", "o", "output format; json and yaml include a description of each key")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		values, err := config.Load(role, in)
		if err != nil {
			return err
		}
		var list []printedValue
		table := output.Rows{Head: []string{"key", "value", "source"}}
		for _, v := range values.All() {
			list = append(list, printedValue{Key: v.Key.Name, Value: v.Shown(), Source: v.Source.String(), Doc: v.Key.Doc})
			table.Add(v.Key.Name, v.Shown(), v.Source)
		}
		for _, w := range values.Warnings() {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
		}
		return output.Print(cmd.OutOrStdout(), format, list, table)
	}
	return cmd
}
