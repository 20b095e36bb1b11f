package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func (f *finder) aclDelete() *cobra.Command {
	var flags aclFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "delete", Short: "Delete the ACLs that match the flags", Args: noArgs,
		Example: "  skiff acl delete --principal User:alice --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.filters()
			if err != nil {
				return err
			}
			if flags.empty() {
				return config.Usage("pass at least one filter, for example --principal User:alice", "no ACL filter was given")
			}
			notEnforced(cmd, "access control entries")
			return f.mutate(cmd, dryRun, mutation{verb: "delete access control entries", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.DeleteAcls(ctx, &controllerv1.DeleteAclsRequest{Context: requestContext("DeleteAcls"), Filters: filters, ValidateOnly: dryRun})
				out := outcome{dryRun: resp.GetRehearsal()}
				for _, r := range resp.GetResults() {
					if r.GetError() != nil {
						out.items = append(out.items, item("filter", r.GetError()))
					}
					for _, e := range r.GetEntries() {
						out.items = append(out.items, item(aclText(e), nil))
					}
				}
				return out, err
			}})
		},
	}
	flags.add(cmd, "")
	return dryRunFlag(cmd, &dryRun)
}

func (a *aclFlags) empty() bool {
	return a.resource+a.name+a.pattern+a.principal+a.host+a.permission == "" && len(a.operations) == 0
}
