package command

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// listedGroup is one group in the output of list.
type listedGroup struct {
	Group        string `json:"group"`
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

func (f *finder) groupList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List consumer groups", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.kafka(cmd, func(ctx context.Context, admin *kadm.Client) error {
				groups, err := admin.ListGroups(ctx)
				if err != nil {
					return err
				}
				list := []listedGroup{}
				table := output.Rows{Head: []string{"group", "state", "protocol type", "coordinator"}}
				for _, g := range groups.Sorted() {
					list = append(list, listedGroup{g.Group, g.State, g.ProtocolType, g.Coordinator})
					table.Add(g.Group, g.State, cmp.Or(g.ProtocolType, "-"), g.Coordinator)
				}
				return output.Print(cmd.OutOrStdout(), f.format, list, table)
			})
		},
	}
}
