package cli

import (
	"github.com/spf13/cobra"
)

func quorumCommand() *cobra.Command {
	cmd := parentCommand("quorum", "Initialise, inspect and manage the metadata quorum")
	s := newSession(cmd)
	cmd.AddCommand(quorumInit(s), quorumStatus(s), quorumTransfer(s), quorumRecover(s), quorumAwaiting(s), quorumConfirm(s))
	cmd.AddCommand(quorumSetAddress(s), quorumRejoin(s))
	cmd.AddCommand(quorumAdd(s), quorumReplace(s), quorumRemove(s), quorumApply(s))
	return cmd
}
