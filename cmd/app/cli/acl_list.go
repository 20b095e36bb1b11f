package cli

import (
	"encoding/base64"

	"github.com/spf13/cobra"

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

var listACLs = query[*controllerv1.ListAclsRequest, *controllerv1.ListAclsResponse]{"list access control entries", (*client.Client).ListAcls, controller.ListAcls}

func aclList(s *Session) *cobra.Command {
	var flags kafkaACLFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the ACLs that match the flags", Args: noArgs,
		Example: "  skiff acl list --principal User:alice\n  skiff acl list --topic orders --resource-pattern-type match",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := expandACLs(&flags, aclFlags{}, (*aclFlags).filters)
			if err != nil {
				return err
			}
			list := []listedACL{}
			table := output.Rows{Head: []string{"id", "entry"}, Wide: []string{"id"}}
			for _, filter := range filters {
				resp, err := listACLs.runAnywhere(s, cmd, &controllerv1.ListAclsRequest{Context: requestContext("ListAcls"), Filter: filter}, viaBroker.ListAcls)
				if err != nil {
					return err
				}
				for _, e := range resp.GetEntries() {
					l := listedACL{ID: base64.RawURLEncoding.EncodeToString(e.GetId()), Entry: aclText(e)}
					list = append(list, l)
					table.Add(l.ID, l.Entry)
				}
			}
			return output.Print(cmd.OutOrStdout(), s.format, list, table)
		},
	}
	flags.add(cmd.Flags())
	return s.asOfFlag(cmd)
}
