package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
			table := output.Rows{
				Head: []string{"id", "owner", "renewers", "issued", "expires", "renewable until"},
				Wide: []string{"issued", "renewable until"}, Below: []string{"renewers"},
			}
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
