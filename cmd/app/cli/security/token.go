package security

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// TokenCommand returns `skiff token`.
func TokenCommand() *cobra.Command {
	cmd := session.ParentCommand("token", "Manage delegation tokens")
	s := session.New(cmd)
	cmd.AddCommand(tokenCreate(s), tokenList(s), tokenRenew(s), tokenExpire(s))
	return cmd
}

// shownToken is a token in the output. Only create sets HMAC.
type shownToken struct {
	ID        string   `json:"id"`
	Owner     string   `json:"owner"`
	Requester string   `json:"requester"`
	Renewers  []string `json:"renewers"`
	Issued    string   `json:"issued"`
	Expires   string   `json:"expires"`
	AtMost    string   `json:"at_most"`
	HMAC      string   `json:"hmac,omitempty"`
}

func shown(t *metadatav1.DelegationToken) shownToken {
	return shownToken{
		ID: t.GetTokenId(), Owner: t.GetOwner(), Requester: t.GetRequester(),
		Renewers: append([]string{}, t.GetRenewers()...),
		Issued:   instantText(t.GetIssueTimeMs()),
		Expires:  instantText(t.GetExpiryTimeMs()), AtMost: instantText(t.GetMaxTimeMs()),
	}
}

func instantText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func expiryOutcome(id string, ms int64, dryRun *controllerv1.DryRun) session.Outcome {
	return session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("token %s expires at %s", id, instantText(ms)), nil)}, DryRun: dryRun}
}

var listTokens = session.Query[*controllerv1.ListDelegationTokensRequest, *controllerv1.ListDelegationTokensResponse]{
	Verb: "list delegation tokens", Send: (*client.Client).ListDelegationTokens, Decide: controller.ListDelegationTokens,
}

func tokenList(s *session.Session) *cobra.Command {
	var owners []string
	cmd := &cobra.Command{
		Use: "list", Short: "List delegation tokens; secrets are not shown", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := listTokens.Run(s, cmd,
				&controllerv1.ListDelegationTokensRequest{Context: session.RequestContext("ListDelegationTokens"), Owners: owners})
			if err != nil {
				return err
			}
			list := []shownToken{}
			table := output.Rows{
				Head: []string{"id", "owner", "renewers", "issued", "expires", "renewable until"},
				Wide: []string{"issued", "renewable until"}, Below: []string{"renewers"},
			}
			for _, t := range resp.GetTokens() {
				shown := shown(t)
				list = append(list, shown)
				table.Add(shown.ID, shown.Owner, strings.Join(shown.Renewers, ","), shown.Issued, shown.Expires, shown.AtMost)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	cmd.Flags().StringSliceVar(&owners, "owner", nil, "list only the tokens of this principal (repeatable)")
	return s.AsOfFlag(cmd)
}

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
				return s.Mutate(cmd, dryRun, session.Mutation{Verb: "create a delegation token",
					Send: func(ctx context.Context, c *client.Client, _ bool) (session.Outcome, error) {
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
	cmd.Flags().DurationVar(&lifetime, "max-lifetime", 0,
		"maximum lifetime, including renewals (default: delegation.token.max.lifetime.ms)")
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

func tokenRenew(s *session.Session) *cobra.Command {
	period, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "renew ID", Short: "Extend the validity of a delegation token", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "renew a delegation token",
				Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
					resp, err := c.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{
						Context: session.RequestContext("RenewDelegationToken"), TokenId: args[0],
						RenewPeriodMs: period.Milliseconds(), ValidateOnly: dryRun,
					})
					return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
				}})
		},
	}
	cmd.Flags().DurationVar(&period, "for", 0,
		"how long the token stays valid from now (default: delegation.token.expiry.time.ms)")
	return session.DryRunFlag(cmd, &dryRun)
}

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
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "expire a delegation token",
				Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
					resp, err := c.ExpireDelegationToken(ctx, &controllerv1.ExpireDelegationTokenRequest{
						Context: session.RequestContext("ExpireDelegationToken"),
						TokenId: args[0], ExpiryPeriodMs: period, ValidateOnly: dryRun,
					})
					return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetDryRun()), err
				}})
		},
	}
	cmd.Flags().DurationVar(&in, "in", 0, "delay until the token expires (default: expire it now)")
	return session.DryRunFlag(cmd, &dryRun)
}
