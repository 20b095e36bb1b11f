package command

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (f *finder) aclAdd() *cobra.Command {
	var flags kafkaACLFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "add", Aliases: []string{"create"}, Short: "Add ACLs", Args: noArgs,
		Example: `  skiff acl add --allow-principal User:alice --producer --topic orders
  skiff acl add --allow-principal User:bob --consumer --topic orders --group billing
  skiff acl add --deny-principal User:bob --operation Read --topic hr- --resource-pattern-type prefixed`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			entries, err := expandACLs(&flags, aclFlags{}, (*aclFlags).entries)
			if err != nil {
				return err
			}
			for _, name := range slices.Concat(flags.allow, flags.deny, []string{flags.principal}) {
				warnOfPrincipalType(cmd.ErrOrStderr(), name)
			}
			return f.mutateSecurity(cmd, dryRun, "add ACLs", func(ctx context.Context, c securityClient) (outcome, error) {
				resp, err := c.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Context: requestContext("CreateAcls"), Entries: entries, ValidateOnly: dryRun})
				out := outcome{dryRun: resp.GetRehearsal()}
				if !f.onlyBrokers() { // a broker without an authorizer rejects the request, but the quorum cannot know
					out.notes = []string{"note: ACLs are enforced only by nodes that set authorizer.class.name"}
				}
				for i, r := range resp.GetResults() {
					out.items = append(out.items, item(aclText(entries[i]), r.GetError()))
				}
				return out, err
			})
		},
	}
	flags.add(cmd)
	return dryRunFlag(cmd, &dryRun)
}
