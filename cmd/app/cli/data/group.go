package data

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// GroupCommand manages consumer groups over the Kafka protocol.
func GroupCommand() *cobra.Command {
	cmd := session.ParentCommand("group", "List, describe, reset and delete consumer groups")
	s := session.New(cmd)
	cmd.AddCommand(groupList(s), groupDescribe(s), groupReset(s), groupDelete(s))
	return cmd
}

// checkEmpty returns an error unless the group exists and has no members.
func checkEmpty(ctx context.Context, admin *inspect.Admin, name string) error {
	g, err := groups.Describe(ctx, admin, name)
	switch {
	case err != nil || g.Err != nil:
		return cmp.Or(err, g.Err)
	case g.State != lag.StateEmpty:
		return kerr.NonEmptyGroup
	}
	return nil
}

func groupList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List consumer groups with their total lag in records", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			groups, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]lag.Group], error) {
				return groups.NewMonitor(c, nil).List(ctx)
			})
			if err != nil {
				return err
			}
			list := lag.Summaries(groups, "")
			table := output.Rows{
				Head: []string{"group", "type", "state", "members", "lag", "protocol type", "coordinator", "topics"},
				Wide: []string{"protocol type", "coordinator"},
			}
			for _, summary := range list {
				table.Add(summary.Group, summary.Type, summary.State, offsetText(summary.Members),
					offsetText(summary.Lag), summary.ProtocolType, summary.Coordinator, strings.Join(summary.Topics, " "))
				noteOmitted(&table, summary.Lag, summary.Omitted)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

// noteOmitted completes the lag of the last row.
func noteOmitted(table *output.Rows, known *int64, rest lag.Omitted) {
	if rest != (lag.Omitted{}) {
		table.Note("the lag is " + lag.Group{Lag: known, Omitted: rest}.LagText())
	}
}

// groupView holds the flags of `group describe`.
type groupView struct {
	members, watch bool
	interval       time.Duration
}

func groupDescribe(s *session.Session) *cobra.Command {
	var v groupView
	cmd := &cobra.Command{
		Use: "describe GROUP...", Short: "Show a group's lag in records and in seconds, its offsets and its members",
		Args: session.AtLeastOneArg,
		Long: `Show a group's lag, committed offsets and members. LAG is the end offset minus the committed offset, as in
kafka-consumer-groups.sh. LAG TIME is the age of the oldest record that the group has not committed.

The command needs Describe on the group and its topics. LAG TIME also needs Read on the topic.`,
		Example: "  skiff group describe readers\n  skiff group describe readers --watch\n  skiff group describe readers --members",
		RunE: func(cmd *cobra.Command, names []string) error {
			switch {
			case cmd.Flags().Changed("interval") && !v.watch:
				return exit.Usage("pass --watch too", "--interval has no effect without --watch")
			case v.interval < watchIntervalMin:
				return exit.Usage("pass --interval "+watchIntervalMin.String()+" or more", "--interval %s is too short", v.interval)
			case v.watch:
				return watchGroups(s, cmd, names, v)
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			all, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]lag.Group], error) {
				return groups.NewMonitor(c, nil).Describe(ctx, names)
			})
			if err != nil {
				return err
			}
			groups, failed := splitGroups(all)
			if len(groups) > 0 {
				err = v.print(cmd.OutOrStdout(), s.Format, groups)
			}
			return cmp.Or(err, failed)
		},
	}
	cmd.Flags().BoolVar(&v.members, "members", false, "show a row for each member, with its lag and its assignment")
	cmd.Flags().BoolVarP(&v.watch, "watch", "w", false, "repeat until Ctrl-C, and show whether the lag grows; -o json prints one line for each group and sample; --timeout limits each sample")
	cmd.Flags().DurationVar(&v.interval, "interval", 2*time.Second, "time between two samples of --watch")
	return cmd
}

// splitGroups returns the groups that were read, and an error for the others.
func splitGroups(all []lag.Group) (groups []lag.Group, _ error) {
	var failed session.Failures
	for _, g := range all {
		if g.Err != nil {
			failed.Add(g.Group, g.Err, "")
		} else {
			groups = append(groups, g)
		}
	}
	return groups, failed.Err()
}

// print writes a summary and a table for each group.
func (v groupView) print(w io.Writer, format output.Format, groups []lag.Group) error {
	if !format.IsTable() {
		return output.Print(w, format, groups, output.Rows{})
	}
	var tables []output.Rows
	for _, g := range groups {
		rows := partitionRows(g)
		if v.members {
			rows = memberRows(g)
		}
		if tables = append(tables, v.summary(g)); len(rows.Lines) > 0 {
			tables = append(tables, rows)
		}
	}
	for i, table := range tables {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := output.Print(w, format, nil, table); err != nil {
			return err
		}
	}
	return nil
}

func (v groupView) summary(g lag.Group) output.Rows {
	state := fmt.Sprintf("%s, %s protocol", g.State, g.Type)
	if g.Protocol != "" {
		state += ", assignor " + g.Protocol
	}
	if g.Epoch != nil {
		state += fmt.Sprint(", epoch ", *g.Epoch)
	}
	lagText := g.LagText()
	if v.watch && g.Trend == nil && g.Lag != nil {
		lagText += fmt.Sprint("; the trend needs samples of ", lag.Patience)
	}
	table := output.Fields("group", g.Group,
		"state", fmt.Sprintf("%s, coordinator %d", state, g.Coordinator), "lag", lagText)
	if v.watch {
		table.Add("time", timestampText(g.Time.UnixMilli()))
	}
	d := g.Diagnosis
	if len(d.Because) > 0 && (d.Condition != lag.Behind || d.Problem) {
		table.Add("status", fmt.Sprintf("%s: %s", d.Condition, d.Because[0]))
	}
	if d.Problem && !v.watch {
		table.Add("next", "`"+g.Command("explain group", "").String()+"` shows the cause and the next step")
	}
	for _, note := range d.Notes {
		table.Add("note", note)
	}
	return table
}

// offsetText formats an offset or an epoch, and nil as "-".
func offsetText[T int | int32 | int64](offset *T) string {
	if offset == nil {
		return "-"
	}
	return fmt.Sprint(*offset)
}

// partitionRows has a row for each partition, and one for each member that has no partitions.
func partitionRows(g lag.Group) output.Rows {
	table := output.Rows{
		Head: []string{"topic", "partition", "committed", "end", "lag", "lag time", "member", "host", "member id"},
		Wide: []string{"host", "member id"}, Spill: []string{"member"},
	}
	members := map[string]lag.Member{}
	for _, m := range g.Members {
		members[m.ID] = m
	}
	for _, o := range g.Offsets {
		m, age, behind := lag.Member{}, "", offsetText(o.Lag)
		if o.Uncommitted > 0 {
			behind = fmt.Sprint("up to ", o.Uncommitted)
		}
		if o.Member != nil {
			m = members[*o.Member]
		}
		if o.LagSeconds != nil {
			age = human.Seconds(*o.LagSeconds)
		}
		table.Add(o.Topic, o.Partition, offsetText(o.Committed), offsetText(o.End), behind, age, m.Label(), m.Host, m.ID)
	}
	for _, m := range g.Members {
		if m.Assignment.Len() == 0 {
			table.Add("", "", "", "", "", "", m.Label(), m.Host, m.ID)
		}
	}
	return table
}

// memberRows has a row for each member.
func memberRows(g lag.Group) output.Rows {
	table := output.Rows{
		Head: []string{"member", "host", "client id", "type", "epoch", "lag", "assignment", "target", "member id"},
		Wide: []string{"client id", "epoch", "target", "member id"},
	}
	for _, m := range g.Members {
		table.Add(m.Label(), m.Host, m.ClientID, m.Type, offsetText(m.Epoch), offsetText(m.Lag), m.Assignment, m.Target, m.ID)
		noteOmitted(&table, m.Lag, m.Omitted)
		if m.IsMoving() {
			table.Note("moving to " + cmp.Or(m.Target.String(), "no partitions"))
		}
	}
	return table
}

// watchIntervalMin limits the load on the brokers, and the samples that a trend keeps.
const watchIntervalMin = 100 * time.Millisecond

// watchGroups samples groups until a signal arrives. Only the first sample must succeed, so that a wrong name or
// address ends the command and a failover does not.
func watchGroups(s *session.Session, cmd *cobra.Command, names []string, v groupView) error {
	ctx := cmd.Context()
	if s.Dial == nil { // a test in a synctest bubble cannot receive signals
		interrupted, _, stop := session.UntilSignal(ctx)
		defer stop()
		ctx = interrupted
	}
	if err := s.CheckRunning(); err != nil {
		return err
	}
	c, err := s.OpenCluster()
	if err != nil {
		return err
	}
	defer c.Close()
	monitor, screen := groups.NewMonitor(c, nil), output.NewScreen(cmd.OutOrStdout())
	for first := true; first || sleep.For(ctx, v.interval); first = false {
		limited, cancel := context.WithTimeout(ctx, s.Timeout)
		r, err := monitor.Describe(limited, names)
		cancel()
		groups, failed := splitGroups(r.Value)
		switch err = cmp.Or(err, failed); {
		case ctx.Err() != nil:
			return nil
		case err != nil && first:
			return err
		case err != nil:
			r.Warnings = append(r.Warnings,
				fmt.Sprintf("the sample of %s failed, trying again: %v", timestampText(time.Now().UnixMilli()), err))
		}
		if s.Format.IsTable() {
			err = screen.Draw(func(w io.Writer) error {
				session.PrintWarnings(w, r.Warnings) // first, because a terminal cuts the end of a frame
				return v.print(w, s.Format, groups)
			})
		} else {
			session.PrintWarnings(cmd.ErrOrStderr(), r.Warnings)
			err = streamGroups(cmd.OutOrStdout(), s.Format, groups)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// streamGroups prints each group as a line of JSON, or as a YAML document.
func streamGroups(w io.Writer, format output.Format, groups []lag.Group) error {
	for _, g := range groups {
		if format == output.YAML {
			fmt.Fprintln(w, "---")
			if err := output.Print(w, format, g, output.Rows{}); err != nil {
				return err
			}
		} else if err := json.NewEncoder(output.Escape(w)).Encode(g); err != nil {
			return exit.Failed("", "print: %v", err)
		}
	}
	return nil
}

func groupDelete(s *session.Session) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "delete GROUP...", Short: "Delete inactive groups and their committed offsets", Args: session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if !yes && !dryRun {
				err := session.Confirm(cmd, fmt.Sprintf("delete %s with all committed offsets?", strings.Join(names, ", ")))
				if err != nil {
					return err
				}
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				deleted := []string{}
				var failed session.Failures
				table := output.Rows{Head: []string{"deleted"}}
				if dryRun {
					table.Head = []string{"would be deleted"}
				}
				for _, name := range names {
					if err := deleteGroup(ctx, admin, name, dryRun); err != nil {
						failed.Add(name, err, "")
						continue
					}
					deleted = append(deleted, name)
					table.Add(name)
				}
				if dryRun {
					fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
				}
				return failed.Report(cmd.OutOrStdout(), s.Format, deleted, table)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &dryRun)
}

// deleteGroup deletes a group. A dry run only checks that the group exists and is empty.
func deleteGroup(ctx context.Context, admin *inspect.Admin, name string, dryRun bool) error {
	if err := checkEmpty(ctx, admin, name); err != nil || dryRun {
		return err
	}
	return admin.RetryDial(ctx, func() error {
		resp, err := admin.DeleteGroup(ctx, name)
		return cmp.Or(err, resp.Err)
	})
}
