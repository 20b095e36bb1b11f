package cli

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// configCommand groups the commands for node configuration and for dynamic configs. check and print have one subcommand
// per role, because the roles have different flags.
func configCommand() *cobra.Command {
	cmd := parentCommand("config", "Check a node's configuration, or change topic, group and broker configs")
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
