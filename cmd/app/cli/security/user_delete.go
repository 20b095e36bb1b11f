package security

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func userDelete(s *session.Session) *cobra.Command {
	mechanism, dryRun := BothMechanisms, false
	cmd := &cobra.Command{
		Use: "delete USER", Aliases: []string{"remove"}, Short: "Delete a user's password; the user's ACLs and delegation tokens remain", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.MutateSecurity(cmd, dryRun, "delete SCRAM credentials", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
				var requests []*controllerv1.AlterScramCredentialsRequest
				for _, m := range mechanism.selected() {
					requests = append(requests, &controllerv1.AlterScramCredentialsRequest{Deletions: []*controllerv1.ScramDeletion{{Name: args[0], Mechanism: int32(m)}}})
				}
				out, err := AlterScram(ctx, c, requests, dryRun)
				if err == nil && len(out.Items) == 0 {
					err = exit.Failed("`skiff user list` shows the existing credentials", "user %q has no such credential", args[0])
				}
				return out, err
			})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256, SCRAM-SHA-512 or both")
	return session.DryRunFlag(cmd, &dryRun)
}
