package security

import (
	"encoding/base64"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// listedACL is one entry in the output of list.
type listedACL struct {
	ID    string `json:"id"`
	Entry string `json:"entry"`
}

var listACLs = session.Query[*controllerv1.ListAclsRequest, *controllerv1.ListAclsResponse]{
	Verb: "list access control entries", Send: (*client.Client).ListAcls, Decide: controller.ListAcls,
}

func aclList(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the ACLs that match the flags", Args: session.NoArgs,
		Example: "  skiff acl list --principal User:alice\n  skiff acl list --topic orders --resource-pattern-type match",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := expandACLs(&flags, aclFlags{}, (*aclFlags).filters)
			if err != nil {
				return err
			}
			list := []listedACL{}
			table := output.Rows{Head: []string{"id", "entry"}, Wide: []string{"id"}}
			for _, filter := range filters {
				resp, err := listACLs.RunAnywhere(s, cmd, &controllerv1.ListAclsRequest{Context: session.RequestContext("ListAcls"), Filter: filter}, session.ViaBroker.ListAcls)
				if err != nil {
					return err
				}
				for _, e := range resp.GetEntries() {
					l := listedACL{ID: base64.RawURLEncoding.EncodeToString(e.GetId()), Entry: aclText(e)}
					list = append(list, l)
					table.Add(l.ID, l.Entry)
				}
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	flags.add(cmd.Flags())
	return s.AsOfFlag(cmd)
}
