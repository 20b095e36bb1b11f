package mirrors

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func statusCommand(t *tool) *cobra.Command {
	return &cobra.Command{
		Use: "status [NAME]", Short: "Show the state, the lag and the problems of mirrors", Args: session.OptionalArg,
		Long: `Show the state, the lag and the problems of mirrors, from the brokers' reports of the last seconds.
Exit with 10 if a mirror needs a repair.

With --source-config it also asks the source. It then lists the topics and groups that the brokers
have not copied, and the promoted partitions that have got more records there.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.withCluster(cmd, false, func(ctx context.Context, c *inspect.Cluster, _ *migrate.Source) error {
				var open func(context.Context) (*migrate.Source, error)
				if t.sourceConfig != "" {
					open = t.openSource
				}
				r, err := migrate.Statuses(ctx, c, cmd.Flags().Arg(0), open)
				if session.PrintWarnings(t.Stderr, r.Warnings); err != nil {
					return err
				}
				return t.printStatuses(cmd, r.Value)
			})
		},
	}
}

func (t *tool) printStatuses(cmd *cobra.Command, list []migrate.Status) error {
	var table output.Rows
	var broken []string
	for _, s := range list {
		addStatus(&table, s)
		if s.Gaps != nil && len(s.Gaps.LateWrites) > 0 ||
			slices.ContainsFunc(s.Problems, func(p inspect.MirrorProblem) bool { return !p.Note }) {
			broken = append(broken, s.Name)
		}
	}
	if len(list) == 0 {
		fmt.Fprintln(t.Stderr, "there are no mirrors; `skiff mirror create` starts one")
	}
	if err := output.Print(cmd.OutOrStdout(), t.Format, list, table); err != nil || len(broken) == 0 {
		return err
	}
	return unhealthy("", "these mirrors need a repair: "+human.List(broken))
}

// known formats a number that may be unknown.
func known[T any](value *T, format func(T) string) string {
	if value == nil {
		return "unknown"
	}
	return format(*value)
}

func addStatus(table *output.Rows, s migrate.Status) {
	table.Add("mirror", s.Name)
	table.Add("state", s.State)
	table.Add("source", fmt.Sprintf("cluster %s, last contact: %s", s.SourceClusterID,
		known(s.ContactSeconds, func(n float64) string { return human.Seconds(n) + " ago" })))
	table.Add("patterns", fmt.Sprintf("topics %s, except %s; groups %s",
		s.Topics, cmp.Or(s.ExcludeTopics, "none"), cmp.Or(s.Groups, "none")))
	table.Add("topics", fmt.Sprintf("%d mirrored, %d promoted", s.Following, s.Promoted))
	if p := s.Partitions; p.Total > 0 {
		table.Add("partitions", fmt.Sprintf("%d copying, %d waiting, %d stopped, %d unknown",
			p.Copying, p.Waiting, p.Stopped, p.Unknown))
		table.Add("lag in records", known(s.LagRecords, human.Number))
		table.Add("lag in time", known(s.LagSeconds, func(n float64) string {
			return human.Seconds(n) + " in " + cmp.Or(s.LagPartition, "all partitions")
		}))
		copied := fmt.Sprintf("%s, now at %s/s", human.Bytes(s.SizeBytes), human.Bytes(s.CopyRate))
		if s.BytesPerSecond > 0 {
			copied += fmt.Sprintf(", at most %s/s on each broker", human.Bytes(s.BytesPerSecond))
		}
		table.Add("copied", copied)
	}
	if s.Progress != nil && *s.Progress < 1 {
		table.Add("progress", fmt.Sprintf("%d %%, remaining time: %s",
			int(*s.Progress*100), known(s.RemainingSeconds, human.Seconds)))
	}
	add := func(kind, text, fix string) {
		table.Add(kind, text)
		table.Add("  fix", fix)
	}
	if s.Paused {
		add("note", "nothing is copied while the mirror is paused", inspect.ResumeMirror(s.Name).Fix)
	}
	for _, p := range s.Problems {
		add(map[bool]string{false: "problem", true: "note"}[p.Note], p.Text, p.Fix)
	}
	if s.ProblemsOmitted > 0 {
		table.Add("problem", fmt.Sprintf("%d more did not fit into the brokers' reports", s.ProblemsOmitted))
	}
	g := cmp.Or(s.Gaps, &migrate.Gaps{})
	if len(g.LateWrites) > 0 {
		add("problem", "after the promotion, "+human.List(g.LateWrites), fixLate)
	}
	if len(g.Topics) > 0 {
		add("note", "topics of the source that are not copied: "+human.List(g.Topics), migrate.FixUnseen)
	}
	if len(g.Groups) > 0 {
		add("note", "groups of the source that are not copied: "+human.List(g.Groups), migrate.FixUnseen)
	}
}
