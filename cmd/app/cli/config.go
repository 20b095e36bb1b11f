package cli

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/run"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// configCommand groups the commands for node configuration and for dynamic configs. check and print have one subcommand
// per role, because the roles have different flags.
func configCommand() *cobra.Command {
	cmd := session.ParentCommand("config", "Check a node's configuration, or change topic, group and broker configs")
	check := session.ParentCommand("check", "Validate a node's configuration without starting the node")
	show := session.ParentCommand("print", "Print every config key of a node with its value and source")
	for _, role := range []config.Role{config.RoleQuorum, config.RoleBroker} {
		check.AddCommand(run.ConfigCheckCommand(role))
		show.AddCommand(run.ConfigPrintCommand(role))
	}
	cmd.AddCommand(check, show)
	cmd.AddCommand(data.ConfigCommands()...)
	return cmd
}
