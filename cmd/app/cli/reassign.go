package cli

import (
	"github.com/spf13/cobra"
)

func reassignCommand() *cobra.Command {
	cmd := parentCommand("reassign", "Move replicas between brokers")
	s := newSession(cmd)
	cmd.AddCommand(reassignPlan(s), reassignApply(s), reassignList(s), reassignCancel(s))
	return cmd
}
