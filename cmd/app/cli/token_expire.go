package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func tokenExpire(s *Session) *cobra.Command {
	in, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "expire ID", Short: "Expire a delegation token, now or after a delay", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if in < 0 {
				return exit.Usage("omit --in to expire the token now", "--in %s is negative", in)
			}
			period := in.Milliseconds()
			if period == 0 {
				period = -1 // a negative period expires the token immediately
			}
			return s.mutate(cmd, dryRun, mutation{verb: "expire a delegation token", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.ExpireDelegationToken(ctx, &controllerv1.ExpireDelegationTokenRequest{
					Context: requestContext("ExpireDelegationToken"), TokenId: args[0], ExpiryPeriodMs: period, ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&in, "in", 0, "delay until the token expires (default: expire it now)")
	return dryRunFlag(cmd, &dryRun)
}
