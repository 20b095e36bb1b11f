package cli

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/restore"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
)

func quorumCommand() *cobra.Command {
	cmd := session.ParentCommand("quorum", "Initialise, inspect and manage the metadata quorum")
	s := session.New(cmd)
	cmd.AddCommand(voters.InitCommand(s), voters.StatusCommand(s), voters.TransferCommand(s))
	cmd.AddCommand(voters.AddCommand(s), voters.ReplaceCommand(s), voters.RemoveCommand(s), voters.ApplyCommand(s))
	cmd.AddCommand(voters.SetAddressCommand(s), restore.RejoinCommand(s))
	cmd.AddCommand(restore.RecoverCommand(s), restore.AwaitingCommand(s), restore.ConfirmCommand(s))
	return cmd
}
