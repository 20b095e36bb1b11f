package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func tokenRenew(s *Session) *cobra.Command {
	period, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "renew ID", Short: "Extend the validity of a delegation token", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.mutate(cmd, dryRun, mutation{verb: "renew a delegation token", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{
					Context: requestContext("RenewDelegationToken"), TokenId: args[0], RenewPeriodMs: period.Milliseconds(), ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&period, "for", 0, "how long the token stays valid from now (default: delegation.token.expiry.time.ms)")
	return dryRunFlag(cmd, &dryRun)
}
