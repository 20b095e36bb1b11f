package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (f *finder) scramDelete() *cobra.Command {
	mechanism, dryRun := mechanismFlag(fsm.ScramSHA256), false
	cmd := &cobra.Command{
		Use: "delete USER", Short: "Delete a user's SCRAM credential", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.alterScram(cmd, dryRun, &controllerv1.AlterScramCredentialsRequest{
				Deletions: []*controllerv1.ScramDeletion{{Name: args[0], Mechanism: int32(mechanism)}},
			})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256 or SCRAM-SHA-512")
	return dryRunFlag(cmd, &dryRun)
}
