package command

import (
	"context"

	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func (f *finder) aclCreate() *cobra.Command {
	var flags aclFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "create", Short: "Create ACLs (stored, but not enforced yet)", Args: noArgs,
		Example: "  skiff acl create --resource topic --name orders --principal User:alice --operation read,describe",
		RunE: func(cmd *cobra.Command, _ []string) error {
			entries, err := flags.entries()
			if err != nil {
				return err
			}
			notEnforced(cmd, "access control entries")
			return f.mutate(cmd, dryRun, mutation{verb: "create access control entries", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Context: requestContext("CreateAcls"), Entries: entries, ValidateOnly: dryRun})
				out := outcome{dryRun: resp.GetRehearsal()}
				for i, r := range resp.GetResults() {
					out.items = append(out.items, item(aclText(entries[i]), r.GetError()))
				}
				return out, err
			}})
		},
	}
	flags.add(cmd, " (required)")
	return dryRunFlag(cmd, &dryRun)
}
