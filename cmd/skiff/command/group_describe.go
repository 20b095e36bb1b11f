package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

func (f *finder) groupDescribe() *cobra.Command {
	members := false
	cmd := &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's members, their partitions, committed offsets and lag", Args: atLeastOneArg,
		Example: "  skiff group describe readers\n  skiff group describe readers --members",
		RunE: func(cmd *cobra.Command, names []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			groups, err := readCluster(f, func(c *inspect.Cluster) (inspect.Result[[]inspect.Group], error) { return c.DescribeGroups(ctx, names) })
			if err != nil {
				return err
			}
			var failed failures
			list := []inspect.Group{}
			table, add := output.Rows{Head: []string{"group", "state", "topic", "partition", "committed", "end", "lag", "member", "host"}}, addGroup
			if members {
				table.Head = []string{"group", "type", "state", "assignor", "group epoch", "member", "member type", "member epoch", "assignment", "target"}
				add = addMembers
			}
			for _, g := range groups {
				if g.Err != nil {
					failed.add(g.Group, g.Err, "")
					continue
				}
				list = append(list, g)
				add(&table, g)
			}
			return failed.report(cmd.OutOrStdout(), f.format, list, table)
		},
	}
	cmd.Flags().BoolVar(&members, "members", false, "show a row for each member, with its epoch and its current and target assignment")
	return cmd
}

// offsetText formats an offset or an epoch, and nil as "-".
func offsetText[T int32 | int64](offset *T) string {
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

// addMembers adds a row for each member.
func addMembers(table *output.Rows, g inspect.Group) {
	for _, m := range g.Members {
		table.Add(g.Group, g.Type, g.State, g.Protocol, offsetText(g.Epoch), m.ID, m.Type, offsetText(m.Epoch), m.Assignment, m.Target)
	}
	if len(g.Members) == 0 {
		table.Add(g.Group, g.Type, g.State, g.Protocol, offsetText(g.Epoch), "", "", "", "", "")
	}
}
