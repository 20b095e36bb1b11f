package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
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

func (f *finder) aclList() *cobra.Command {
	var flags aclFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the ACLs that match the flags", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.filters()
			if err != nil {
				return err
			}
			list := []listedACL{}
			table := output.Rows{Head: []string{"id", "entry"}}
			for _, filter := range filters {
				resp, err := listACLs.run(f, cmd, &controllerv1.ListAclsRequest{Context: requestContext("ListAcls"), Filter: filter})
				if err != nil {
					return err
				}
				for _, e := range resp.GetEntries() {
					id, err := fsm.UUIDFromBytes(e.GetId())
					if err != nil {
						return err
					}
					list = append(list, listedACL{ID: id.String(), Entry: aclText(e)})
					table.Add(id.String(), aclText(e))
				}
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
	flags.add(cmd, "")
	return f.asOfFlag(cmd)
}
