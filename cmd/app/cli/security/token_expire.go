package security

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func tokenExpire(s *session.Session) *cobra.Command {
	in, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "expire ID", Short: "Expire a delegation token, now or after a delay", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if in < 0 {
				return exit.Usage("omit --in to expire the token now", "--in %s is negative", in)
			}
			period := in.Milliseconds()
			if period == 0 {
				period = -1 // a negative period expires the token immediately
			}
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "expire a delegation token", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.ExpireDelegationToken(ctx, &controllerv1.ExpireDelegationTokenRequest{
					Context: session.RequestContext("ExpireDelegationToken"), TokenId: args[0], ExpiryPeriodMs: period, ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&in, "in", 0, "delay until the token expires (default: expire it now)")
	return session.DryRunFlag(cmd, &dryRun)
}
