package scripts

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// groups is kafka-consumer-groups.
func (c *call) groups(ctx context.Context) error {
	to, parse := c.connectionFlags(), c.actions("list", "describe", "reset-offsets")
	names := c.flags.StringArray("group", nil, "`NAME` of a group (repeatable)")
	all := c.flags.Bool("all-groups", false, "select all groups")
	topics := c.flags.StringArray("topic", nil, "`NAME` of a topic for --reset-offsets (repeatable)")
	earliest, latest := c.flags.Bool("to-earliest", false,
		"reset to the start"), c.flags.Bool("to-latest", false, "reset to the end")
	execute := c.flags.Bool("execute", false, "confirm --reset-offsets")
	action, err := parse()
	switch {
	case err != nil:
		return err
	case action != "list" && *all == (len(*names) > 0):
		return c.unsupported("--%s needs either --group or --all-groups", action)
	case action == "reset-offsets" && (len(*topics) == 0 || *earliest == *latest || !*execute):
		return c.unsupported("--reset-offsets needs --topic, --execute, and either --to-earliest or --to-latest")
	}
	return c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) (err error) {
		if action == "list" || *all {
			listed, err := admin.ListGroups(ctx)
			if *names = listed.Groups(); err != nil {
				return err
			}
		}
		for i := 0; i < len(*names) && err == nil; i++ {
			switch name := (*names)[i]; action {
			case "list":
				c.printf("%s\n", name)
			case "describe":
				err = c.describeGroup(ctx, admin, name)
			default:
				err = c.resetGroup(ctx, admin, name, *topics, *earliest)
			}
		}
		return err
	})
}

func (c *call) describeGroup(ctx context.Context, admin *inspect.Admin, name string) error {
	g, err := groups.Describe(ctx, admin, name)
	if err := cmp.Or(err, advice.ItemError(name, g.Err)); err != nil {
		return err
	}
	if g.State == lag.StateEmpty {
		fmt.Fprintf(c.Stderr, "\nConsumer group '%s' has no active members.\n", name)
	}
	var topics []string
	for _, o := range g.Offsets {
		topics = append(topics, o.Topic)
	}
	ends, err := admin.ListEndOffsets(ctx, slices.Compact(topics)...)
	if err != nil {
		return err
	}
	const row = "%-15v %-15v %-10v %-15v %-15v %-15v %-15v %-15v %v\n"
	c.printf("\n"+row, "GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET",
		"LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, o := range g.Offsets {
		var committed, end, behind any = "-", "-", "-"
		if o.Committed != nil {
			committed = *o.Committed
		}
		if listed, ok := ends.Lookup(o.Topic, o.Partition); ok && listed.Err == nil {
			if end = listed.Offset; o.Committed != nil {
				behind = listed.Offset - *o.Committed
			}
		}
		member := lag.Member{ID: "-", Host: "-", ClientID: "-"}
		if i := slices.IndexFunc(g.Members, func(m lag.Member) bool { return m.ID == text(o.Member) }); i >= 0 {
			member = g.Members[i]
		}
		c.printf(row, name, o.Topic, o.Partition, committed, end, behind, member.ID, member.Host, member.ClientID)
	}
	return nil
}

// resetGroup also creates a group, which is why init containers use it. The coordinator refuses it for an active group.
func (c *call) resetGroup(ctx context.Context, admin *inspect.Admin, name string, topics []string, earliest bool) error {
	list := admin.ListEndOffsets
	if earliest {
		list = admin.ListStartOffsets
	}
	listed, err := list(ctx, topics...)
	if err := cmp.Or(err, listed.Error()); err != nil {
		return err
	}
	offsets := listed.Offsets()
	if err := retry(ctx, isTemporary, func() error { return admin.CommitAllOffsets(ctx, name, offsets) }); err != nil {
		return advice.ItemError(name, err)
	}
	const row = "%-15v %-15v %-10v %v\n"
	c.printf("\n"+row, "GROUP", "TOPIC", "PARTITION", "NEW-OFFSET")
	for _, o := range offsets.Sorted() {
		c.printf(row, name, o.Topic, o.Partition, o.At)
	}
	return nil
}
