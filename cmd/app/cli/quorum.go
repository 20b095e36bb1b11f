package cli

import (
	"github.com/spf13/cobra"
)

func quorumCommand() *cobra.Command {
	cmd := parentCommand("quorum", "Initialise, inspect and manage the metadata quorum")
	f := addFinder(cmd)
	cmd.AddCommand(f.quorumInit(), f.quorumStatus(), f.quorumTransfer(), f.quorumRecover(), f.quorumAwaiting(), f.quorumConfirm())
	cmd.AddCommand(f.quorumSetAddress(), f.quorumRejoin())
	cmd.AddCommand(f.quorumAdd(), f.quorumReplace(), f.quorumRemove(), f.quorumApply())
	return cmd
}
