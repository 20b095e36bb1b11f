package security

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func aclAdd(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "add", Aliases: []string{"create"}, Short: "Add ACLs", Args: session.NoArgs,
		Example: `  skiff acl add --allow-principal User:alice --producer --topic orders
  skiff acl add --allow-principal User:bob --consumer --topic orders --group billing
  skiff acl add --deny-principal User:bob --operation Read --topic hr- --resource-pattern-type prefixed`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			entries, err := expandACLs(&flags, aclFlags{}, (*aclFlags).entries)
			if err != nil {
				return err
			}
			for _, name := range slices.Concat(flags.allow, flags.deny, []string{flags.principal}) {
				session.WarnOfPrincipalType(cmd.ErrOrStderr(), name)
			}
			return s.MutateSecurity(cmd, dryRun, "add ACLs", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
				resp, err := c.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Context: session.RequestContext("CreateAcls"), Entries: entries, ValidateOnly: dryRun})
				out := session.Outcome{DryRun: resp.GetDryRun()}
				if quorum, ok := c.(*client.Client); ok && err == nil { // a broker without an authorizer rejects the request itself
					out.Notes = enforcementNotes(ctx, s, quorum)
				}
				for i, r := range resp.GetResults() {
					out.Items = append(out.Items, session.Item(aclText(entries[i]), r.GetError()))
				}
				return out, err
			})
		},
	}
	flags.add(cmd.Flags())
	cmd.Flags().Bool("force", false, "accepted for scripts that use kafka-acls.sh; this command never prompts")
	return session.DryRunFlag(cmd, &dryRun)
}

// enforcementNotes names the brokers that ignore ACLs. If the quorum has no report from a broker, the note is general.
func enforcementNotes(ctx context.Context, s *session.Session, c *client.Client) []string {
	unknown := []string{"note: ACLs are enforced only by brokers that set authorizer.class.name"}
	ctx, cancel := inspect.WithCatchUpTimeout(ctx, s.Timeout)
	defer cancel()
	status, err := c.ActiveStatus(ctx)
	if err != nil {
		return unknown
	}
	reports, err := c.ListHealth(ctx, status.GetActiveController())
	var open []int32
	for _, r := range reports {
		if !r.GetHealth().GetHasAuthorizer() {
			open = append(open, r.GetBrokerId())
		}
	}
	switch {
	case len(open) > 0:
		return []string{fmt.Sprintf("note: brokers [%s] do not enforce ACLs, because they do not set authorizer.class.name", session.IDs(open))}
	case err != nil || len(reports) < len(status.GetObservers()):
		return unknown
	}
	return nil
}
