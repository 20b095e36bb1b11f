package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

func (f *finder) groupDescribe() *cobra.Command {
	return &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's members, their partitions, committed offsets and lag", Args: atLeastOneArg,
		Example: "  skiff group describe readers",
		RunE: func(cmd *cobra.Command, names []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			groups, err := readCluster(f, func(c *inspect.Cluster) (inspect.Result[[]inspect.Group], error) { return c.DescribeGroups(ctx, names) })
			if err != nil {
				return err
			}
			var failed failures
			list := []inspect.Group{}
			table := output.Rows{Head: []string{"group", "state", "topic", "partition", "committed", "end", "lag", "member", "host"}}
			for _, g := range groups {
				if g.Err != nil {
					failed.add(g.Group, g.Err, "")
					continue
				}
				list = append(list, g)
				addGroup(&table, g)
			}
			return failed.report(cmd.OutOrStdout(), f.format, list, table)
		},
	}
}

// offsetText formats an offset, and nil as "-".
func offsetText(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return fmt.Sprint(*offset)
}

// addGroup adds a row for each partition, and one for each member that has no partitions.
func addGroup(table *output.Rows, g inspect.Group) {
	hosts, busy := map[string]string{}, map[string]bool{}
	for _, m := range g.Members {
		hosts[m.ID] = m.Host
	}
	for _, o := range g.Offsets {
		member, host := "-", "-"
		if o.Member != nil {
			member, host = *o.Member, hosts[*o.Member]
			busy[member] = true
		}
		table.Add(g.Group, g.State, o.Topic, o.Partition, offsetText(o.Committed), offsetText(o.End), offsetText(o.Lag), member, host)
	}
	for _, m := range g.Members {
		if !busy[m.ID] {
			table.Add(g.Group, g.State, "-", "-", "-", "-", "-", m.ID, m.Host)
		}
	}
	if len(g.Members)+len(g.Offsets) == 0 {
		table.Add(g.Group, g.State, "-", "-", "-", "-", "-", "-", "-")
	}
}
