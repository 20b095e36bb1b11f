package cli

import (
	"github.com/spf13/cobra"
)

func reassignCommand() *cobra.Command {
	cmd := parentCommand("reassign", "Move replicas between brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.reassignPlan(), f.reassignApply(), f.reassignList(), f.reassignCancel())
	return cmd
}
