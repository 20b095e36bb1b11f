package security

import (
	"context"
	"encoding/base64"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func tokenCreate(s *session.Session) *cobra.Command {
	owner, renewers, lifetime, dryRun := "", []string(nil), time.Duration(0), false
	cmd := &cobra.Command{
		Use: "create", Short: "Create a delegation token and print its secret (shown only once)", Args: session.NoArgs,
		Example: "  skiff token create --owner User:alice --renewer User:bob --max-lifetime 24h",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := principalsOrUsage(append([]string{owner}, renewers...)...); err != nil {
				return err
			}
			req := &controllerv1.CreateDelegationTokenRequest{Owner: owner, Renewers: renewers, MaxLifetimeMs: lifetime.Milliseconds(), ValidateOnly: dryRun}
			if dryRun {
				return s.Mutate(cmd, dryRun, session.Mutation{Verb: "create a delegation token", Send: func(ctx context.Context, c *client.Client, _ bool) (session.Outcome, error) {
					req.Context = session.RequestContext("CreateDelegationToken")
					resp, err := c.CreateDelegationToken(ctx, req)
					return session.Outcome{Items: []session.ItemOutcome{session.Item("token of "+owner, nil)}, DryRun: resp.GetDryRun()}, err
				}})
			}
			return s.WithQuorum(cmd, "create a delegation token", func(ctx context.Context, c *client.Client) error {
				req.Context = session.RequestContext("CreateDelegationToken")
				resp, err := c.CreateDelegationToken(ctx, req)
				if err != nil {
					return err
				}
				made := shown(resp.GetToken())
				made.HMAC = base64.StdEncoding.EncodeToString(resp.GetHmac())
				table := output.Rows{
					Head: []string{"id", "owner", "expires", "renewable until", "hmac"},
					Wide: []string{"renewable until"}, Below: []string{"hmac"},
				}
				table.Add(made.ID, made.Owner, made.Expires, made.AtMost, made.HMAC)
				return output.Print(cmd.OutOrStdout(), s.Format, made, table)
			})
		},
	}
	cmd.Flags().StringVar(&owner, "owner", "", "principal that owns the token, for example User:alice (required)")
	cmd.Flags().StringSliceVar(&renewers, "renewer", nil, "another principal that may renew the token (repeatable)")
	cmd.Flags().DurationVar(&lifetime, "max-lifetime", 0, "maximum lifetime, including renewals (default: delegation.token.max.lifetime.ms)")
	return session.DryRunFlag(cmd, &dryRun)
}

// principalsOrUsage checks that each principal has Kafka's format, TYPE:NAME.
func principalsOrUsage(principals ...string) error {
	for _, p := range principals {
		if kind, name, ok := strings.Cut(p, ":"); !ok || kind == "" || name == "" {
			return exit.Usage("use TYPE:NAME, for example User:alice", "invalid principal %q", p)
		}
	}
	return nil
}
