package brokers

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
)

// ReassignCommand returns `skiff reassign`.
func ReassignCommand() *cobra.Command {
	cmd := session.ParentCommand("reassign", "Move replicas between brokers")
	s := session.New(cmd)
	cmd.AddCommand(reassignPlan(s), reassignApply(s), reassignList(s), reassignCancel(s))
	return cmd
}
