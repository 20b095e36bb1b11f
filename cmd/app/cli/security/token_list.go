package security

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

var listTokens = session.Query[*controllerv1.ListDelegationTokensRequest, *controllerv1.ListDelegationTokensResponse]{
	Verb: "list delegation tokens", Send: (*client.Client).ListDelegationTokens, Decide: controller.ListDelegationTokens,
}

func tokenList(s *session.Session) *cobra.Command {
	var owners []string
	cmd := &cobra.Command{
		Use: "list", Short: "List delegation tokens; secrets are not shown", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := listTokens.Run(s, cmd, &controllerv1.ListDelegationTokensRequest{Context: session.RequestContext("ListDelegationTokens"), Owners: owners})
			if err != nil {
				return err
			}
			list := []shownToken{}
			table := output.Rows{
				Head: []string{"id", "owner", "renewers", "issued", "expires", "renewable until"},
				Wide: []string{"issued", "renewable until"}, Below: []string{"renewers"},
			}
			for _, t := range resp.GetTokens() {
				shown := shown(t)
				list = append(list, shown)
				table.Add(shown.ID, shown.Owner, strings.Join(shown.Renewers, ","), shown.Issued, shown.Expires, shown.AtMost)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	cmd.Flags().StringSliceVar(&owners, "owner", nil, "list only the tokens of this principal (repeatable)")
	return s.AsOfFlag(cmd)
}
