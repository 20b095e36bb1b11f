package command

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

func tokenCommand() *cobra.Command {
	cmd := parentCommand("token", "Manage delegation tokens (stored, but SASL is not supported yet)")
	f := addFinder(cmd)
	cmd.AddCommand(f.tokenCreate(), f.tokenList(), f.tokenRenew(), f.tokenExpire())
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
		ID: t.GetTokenId(), Owner: t.GetOwner(), Requester: t.GetRequester(), Renewers: append([]string{}, t.GetRenewers()...),
		Issued: instantText(t.GetIssueTimeMs()), Expires: instantText(t.GetExpiryTimeMs()), AtMost: instantText(t.GetMaxTimeMs()),
	}
}

func instantText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (f *finder) tokenCreate() *cobra.Command {
	owner, renewers, lifetime, dryRun := "", []string(nil), time.Duration(0), false
	cmd := &cobra.Command{
		Use: "create", Short: "Create a delegation token and print its secret (shown only once)", Args: noArgs,
		Example: "  skiff token create --owner User:alice --renewer User:bob --max-lifetime 24h",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := principalsOrUsage(append([]string{owner}, renewers...)...); err != nil {
				return err
			}
			notEnforced(cmd, "delegation tokens")
			req := &controllerv1.CreateDelegationTokenRequest{Owner: owner, Renewers: renewers, MaxLifetimeMs: lifetime.Milliseconds(), ValidateOnly: dryRun}
			if dryRun {
				return f.mutate(cmd, dryRun, mutation{verb: "create a delegation token", send: func(ctx context.Context, c *client.Client, _ bool) (outcome, error) {
					req.Context = requestContext("CreateDelegationToken")
					resp, err := c.CreateDelegationToken(ctx, req)
					return outcome{items: []itemOutcome{item("token of "+owner, nil)}, dryRun: resp.GetRehearsal()}, err
				}})
			}
			return f.withQuorum(cmd, "create a delegation token", func(ctx context.Context, c *client.Client) error {
				req.Context = requestContext("CreateDelegationToken")
				resp, err := c.CreateDelegationToken(ctx, req)
				if err != nil {
					return err
				}
				made := shown(resp.GetToken())
				made.HMAC = base64.StdEncoding.EncodeToString(resp.GetHmac())
				table := output.Rows{Head: []string{"id", "owner", "expires", "renewable until", "hmac"}}
				table.Add(made.ID, made.Owner, made.Expires, made.AtMost, made.HMAC)
				return output.Print(cmd.OutOrStdout(), f.format, made, table)
			})
		},
	}
	cmd.Flags().StringVar(&owner, "owner", "", "principal that owns the token, for example User:alice (required)")
	cmd.Flags().StringSliceVar(&renewers, "renewer", nil, "another principal that may renew the token (repeatable)")
	cmd.Flags().DurationVar(&lifetime, "max-lifetime", 0, "maximum lifetime, including renewals (default: delegation.token.max.lifetime.ms)")
	return dryRunFlag(cmd, &dryRun)
}

var listTokens = query[*controllerv1.ListDelegationTokensRequest, *controllerv1.ListDelegationTokensResponse]{
	"list delegation tokens", (*client.Client).ListDelegationTokens, controller.ListDelegationTokens,
}

func (f *finder) tokenList() *cobra.Command {
	var owners []string
	cmd := &cobra.Command{
		Use: "list", Short: "List delegation tokens; secrets are not shown", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := listTokens.run(f, cmd, &controllerv1.ListDelegationTokensRequest{Context: requestContext("ListDelegationTokens"), Owners: owners})
			if err != nil {
				return err
			}
			list := []shownToken{}
			table := output.Rows{Head: []string{"id", "owner", "renewers", "issued", "expires", "renewable until"}}
			for _, t := range resp.GetTokens() {
				s := shown(t)
				list = append(list, s)
				table.Add(s.ID, s.Owner, strings.Join(s.Renewers, ","), s.Issued, s.Expires, s.AtMost)
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
	cmd.Flags().StringSliceVar(&owners, "owner", nil, "list only the tokens of this principal (repeatable)")
	return f.asOfFlag(cmd)
}

func (f *finder) tokenRenew() *cobra.Command {
	period, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "renew ID", Short: "Extend the validity of a delegation token", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.mutate(cmd, dryRun, mutation{verb: "renew a delegation token", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{
					Context: requestContext("RenewDelegationToken"), TokenId: args[0], RenewPeriodMs: period.Milliseconds(), ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetRehearsal()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&period, "for", 0, "how long the token stays valid from now (default: delegation.token.expiry.time.ms)")
	return dryRunFlag(cmd, &dryRun)
}

func (f *finder) tokenExpire() *cobra.Command {
	in, dryRun := time.Duration(0), false
	cmd := &cobra.Command{
		Use: "expire ID", Short: "Expire a delegation token, now or after a delay", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if in < 0 {
				return config.Usage("omit --in to expire the token now", "--in %s is negative", in)
			}
			period := in.Milliseconds()
			if period == 0 {
				period = -1 // a negative period expires the token immediately
			}
			return f.mutate(cmd, dryRun, mutation{verb: "expire a delegation token", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.ExpireDelegationToken(ctx, &controllerv1.ExpireDelegationTokenRequest{
					Context: requestContext("ExpireDelegationToken"), TokenId: args[0], ExpiryPeriodMs: period, ValidateOnly: dryRun,
				})
				return expiryOutcome(args[0], resp.GetExpiryTimeMs(), resp.GetRehearsal()), err
			}})
		},
	}
	cmd.Flags().DurationVar(&in, "in", 0, "delay until the token expires (default: expire it now)")
	return dryRunFlag(cmd, &dryRun)
}

func expiryOutcome(id string, ms int64, dryRun *controllerv1.Rehearsal) outcome {
	return outcome{items: []itemOutcome{item(fmt.Sprintf("token %s expires at %s", id, instantText(ms)), nil)}, dryRun: dryRun}
}
