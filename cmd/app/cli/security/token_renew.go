package security

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func tokenRenew(s *session.Session) *cobra.Command {
	period, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "renew ID", Short: "Extend the validity of a delegation token", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "renew a delegation token", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{
					Context: session.RequestContext("RenewDelegationToken"), TokenId: args[0], RenewPeriodMs: period.Milliseconds(), ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&period, "for", 0, "how long the token stays valid from now (default: delegation.token.expiry.time.ms)")
	return session.DryRunFlag(cmd, &dryRun)
}
