package security

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func aclRemove(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "remove", Aliases: []string{"delete"}, Short: "Remove the ACLs that match the flags", Args: session.NoArgs,
		Long: `Remove the ACLs that match the flags. To undo "skiff acl add", pass the same flags.

As in Kafka, --allow-principal without --operation matches only the operation "all". To remove every
ACL of a user, pass --principal.`,
		Example: "  skiff acl remove --allow-principal User:alice --producer --topic orders\n  skiff acl remove --principal User:alice --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.removals()
			if err != nil {
				return err
			}
			return s.MutateSecurity(cmd, dryRun, "remove ACLs", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
				return removeACLs(ctx, c, filters, dryRun)
			})
		},
	}
	flags.add(cmd.Flags())
	cmd.Flags().Bool("force", false, "accepted for scripts that use kafka-acls.sh; this command never prompts")
	return session.DryRunFlag(cmd, &dryRun)
}

// removals returns the filters of the ACLs to remove.
func (k *kafkaACLFlags) removals() ([]*controllerv1.AclFilter, error) {
	return expandACLs(k, aclFlags{pattern: "literal", host: "*", operations: []string{"all"}}, func(a *aclFlags) ([]*controllerv1.AclFilter, error) {
		if a.resource+a.name+a.pattern+a.principal+a.host+a.permission == "" && len(a.operations) == 0 {
			return nil, exit.Usage("pass at least one filter, for example --principal User:alice", "no ACL filter was given")
		}
		return a.filters()
	})
}

func removeACLs(ctx context.Context, c session.SecurityClient, filters []*controllerv1.AclFilter, dryRun bool) (session.Outcome, error) {
	resp, err := c.DeleteAcls(ctx, &controllerv1.DeleteAclsRequest{Context: session.RequestContext("DeleteAcls"), Filters: filters, ValidateOnly: dryRun})
	out := session.Outcome{DryRun: resp.GetDryRun()}
	for _, r := range resp.GetResults() {
		if r.GetError() != nil {
			out.Items = append(out.Items, session.Item("filter", r.GetError()))
		}
		for _, e := range r.GetEntries() {
			out.Items = append(out.Items, session.Item(aclText(e), nil))
		}
	}
	return out, err
}
