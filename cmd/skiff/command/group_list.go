package command

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

func (f *finder) groupList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List consumer groups", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			list, err := readCluster(f, func(c *inspect.Cluster) (inspect.Result[[]inspect.ListedGroup], error) { return c.Groups(ctx) })
			if err != nil {
				return err
			}
			table := output.Rows{Head: []string{"group", "type", "state", "protocol type", "coordinator"}}
			for _, g := range list {
				table.Add(g.Group, g.Type, g.State, cmp.Or(g.ProtocolType, "-"), g.Coordinator)
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
}
