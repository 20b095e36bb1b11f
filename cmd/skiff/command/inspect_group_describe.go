package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// describedGroup is one group in the output of describe.
type describedGroup struct {
	Group       string            `json:"group"`
	State       string            `json:"state"`
	Protocol    string            `json:"protocol"`
	Coordinator int32             `json:"coordinator"`
	Members     []describedMember `json:"members"`
	Offsets     []describedOffset `json:"offsets"`
}

// describedMember is a group member. It may have no partitions assigned.
type describedMember struct {
	ID       string  `json:"id"`
	Instance *string `json:"instance_id"`
	ClientID string  `json:"client_id"`
	Host     string  `json:"host"`
}

// describedOffset is a group's position in one partition. Committed is nil before the first commit, and Member is nil
// if the partition is unassigned. End and Lag are nil if the partition is offline or deleted.
type describedOffset struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Committed *int64  `json:"committed"`
	End       *int64  `json:"end"`
	Lag       *int64  `json:"lag"`
	Member    *string `json:"member"`
}

func (f *finder) groupDescribe() *cobra.Command {
	return &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's members, their partitions, committed offsets and lag", Args: atLeastOneArg,
		Example: "  skiff group describe readers",
		RunE: func(cmd *cobra.Command, names []string) error {
			return f.withGroupAdmin(cmd, func(ctx context.Context, admin *groupAdmin) error {
				lags, err := admin.lags(ctx, names)
				if err != nil {
					return err
				}
				var failed failures
				list := []describedGroup{}
				table := output.Rows{Head: []string{"group", "state", "topic", "partition", "committed", "end", "lag", "member", "host"}}
				for _, name := range names {
					lag := lags[name]
					if err := lag.Error(); err != nil {
						failed.add(name, err, "")
						continue
					}
					g := describeGroup(lag)
					list = append(list, g)
					g.tabulate(&table)
				}
				return failed.report(cmd.OutOrStdout(), f.format, list, table)
			})
		},
	}
}

func describeGroup(lag kadm.DescribedGroupLag) describedGroup {
	g := describedGroup{
		Group: lag.Group, State: lag.State, Protocol: lag.Protocol, Coordinator: lag.Coordinator.NodeID,
		Members: []describedMember{}, Offsets: []describedOffset{},
	}
	for _, m := range lag.Members {
		g.Members = append(g.Members, describedMember{ID: m.MemberID, Instance: m.InstanceID, ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/")})
	}
	for _, l := range lag.Lag.Sorted() {
		o := describedOffset{Topic: l.Topic, Partition: l.Partition}
		if l.End.Err == nil {
			o.End = &l.End.Offset
		}
		if l.Err == nil {
			o.Lag = &l.Lag
		}
		if l.Commit.At >= 0 {
			o.Committed = &l.Commit.At
		}
		if l.Member != nil {
			o.Member = &l.Member.MemberID
		}
		g.Offsets = append(g.Offsets, o)
	}
	return g
}

// offsetText formats an offset, and nil as "-".
func offsetText(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return fmt.Sprint(*offset)
}

// tabulate adds a row for each partition, and one for each member that has no partitions.
func (g describedGroup) tabulate(table *output.Rows) {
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
