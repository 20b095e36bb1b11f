package mirrors

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// fixLate is the next step for records that the source has got after a promotion.
const fixLate = "stop that producer; `skiff mirror verify` finds the first record, and `skiff topic consume` and " +
	"`produce` copy them. They get other offsets here, so this is reported until the mirror is deleted"

// unhealthy returns an error with the exit code 10.
func unhealthy(fix, cause string) error {
	return &exit.Error{Code: exit.CodeUnhealthy, Cause: cause, Fix: fix}
}

func promoteCommand(t *tool) *cobra.Command {
	var o migrate.PromoteOptions
	var sourceLost bool
	cmd := &cobra.Command{
		Use: "promote NAME RE...", Short: "Make mirrored topics writable, and stop copying them", Args: session.AtLeastOneArg,
		Long: `Make the mirrored topics that match the regular expressions writable. This cannot be undone.

Stop their producers on the source first. The command waits until all records are here, for up to
--timeout (60s). It exits with 10 if the source got more records afterwards. You can repeat it
after any interruption.

--source-lost does not ask the source, so records that were not copied are lost. It prints the last
offset and time of each partition.`,
		Example: "  skiff mirror promote old invoices 'billing-.*' --source-config old.properties\n" +
			"  skiff mirror promote main '.*' --source-lost",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return exit.Usage("add topic names, or '.*' for all topics", "missing the topics to promote")
			}
			t.defaultTimeout(cmd)
			return t.withMirror(cmd, args[0], !sourceLost, func(_ context.Context, m *migrate.Mirror) error {
				progress, shown := output.ProgressOf(cmd.ErrOrStderr()), time.Now()
				o.Patterns, o.Context = args[1:], session.RequestContext("PromoteTopics")
				o.Progress = func(step, detail string) {
					if time.Since(shown) >= 2*time.Second { // in a pipe, each new detail is a line
						progress.Update(output.Task{Name: "promote", Detail: cmp.Or(detail, step)})
						shown = time.Now()
					}
				}
				r, err := m.Promote(cmd.Context(), o)
				if progress.Clear(); err != nil {
					return err
				}
				return t.printPromotion(cmd, r, o.DryRun)
			})
		},
	}
	cmd.Flags().BoolVar(&sourceLost, "source-lost", false, "promote what is here, without asking the source")
	return session.DryRunFlag(cmd, &o.DryRun)
}

func (t *tool) printPromotion(cmd *cobra.Command, r migrate.Promotion, dryRun bool) error {
	table := output.Rows{
		Head: []string{"topic", "partition", "end offset", "last offset", "last time"}, Spill: []string{"last time"},
	}
	for _, p := range r.Partitions {
		table.Add(p.Topic, p.Partition, p.EndOffset, session.OrEmpty(p.LastOffset), p.LastTime)
	}
	err := output.Print(cmd.OutOrStdout(), t.Format, r, session.WithoutEmpty(table, "last offset", "last time"))
	if dryRun {
		fmt.Fprintf(t.Stderr, "nothing was changed; %s would be writable\n", human.Count(len(r.Topics), "topic"))
	} else {
		fmt.Fprintf(t.Stderr, "promoted %s\n", human.Count(len(r.Topics), "topic"))
	}
	if len(r.Fences) > 0 {
		fmt.Fprintln(t.Stderr, "to stop forgotten producers, set a fence on the source; add --command-config for a login:")
	}
	for _, fence := range r.Fences {
		fmt.Fprintln(t.Stderr, " ", fence)
	}
	if len(r.LateWrites) > 0 && err == nil {
		return unhealthy(fixLate, "the source has got records since the promotion began: "+human.List(r.LateWrites))
	}
	return err
}

func verifyCommand(t *tool) *cobra.Command {
	var since time.Duration
	cmd := &cobra.Command{
		Use: "verify NAME [RE...]", Short: "Read both sides of a mirror, and compare their records",
		Args: session.AtLeastOneArg,
		Long: `Read the mirror's topics on both sides, and compare their committed records. Print the first
difference of each partition, and exit with 10 if there is one. "not compared" counts the source's
offsets that are not copied yet, undecided, or already deleted here.

A promoted topic is compared up to the source's end. A compacted topic must have the same last value
for each key. --timeout (60s) limits each request, and not the command.`,
		Example: "  skiff mirror verify old --source-config old.properties\n  skiff mirror verify old 'billing-.*' --since 1h",
		RunE: func(cmd *cobra.Command, args []string) error {
			t.defaultTimeout(cmd)
			var from time.Time
			if since > 0 {
				from = time.Now().Add(-since)
			}
			return t.withMirror(cmd, args[0], true, func(_ context.Context, m *migrate.Mirror) error {
				progress := output.ProgressOf(cmd.ErrOrStderr())
				list, err := m.Verify(cmd.Context(), args[1:], from, func(done, total int) {
					progress.Update(output.Task{Name: "compare", Done: int64(done), Total: int64(total), Unit: "partitions"})
				})
				if progress.Clear(); err != nil {
					return err
				}
				return t.printVerified(cmd, list)
			})
		},
	}
	cmd.Flags().Var((*session.TimeoutFlag)(&since),
		"since", "compare only the records of this last period, except in compacted topics")
	return cmd
}

// printVerified has a row for each topic, and below it the differences.
func (t *tool) printVerified(cmd *cobra.Command, list []migrate.Verified) error {
	table := output.Rows{Head: []string{"topic", "partitions", "equal records", "differences", "not compared"}}
	differing := 0
	for rest := list; len(rest) > 0; {
		var notes []string
		topic, partitions, equal, left := rest[0].Topic, 0, int64(0), int64(0)
		for ; len(rest) > 0 && rest[0].Topic == topic; rest = rest[1:] {
			if partitions, equal, left = partitions+1, equal+rest[0].Equal, left+rest[0].NotCompared; rest[0].Difference != "" {
				notes = append(notes, fmt.Sprintf("%s-%d at offset %d: %s",
					topic, rest[0].Partition, *rest[0].Offset, rest[0].Difference))
			}
		}
		table.Add(topic, partitions, human.Number(equal), len(notes), human.Number(left))
		for _, note := range notes {
			table.Note(note)
		}
		differing += len(notes)
	}
	if err := output.Print(cmd.OutOrStdout(), t.Format, list, table); err != nil || differing == 0 {
		return err
	}
	return unhealthy("read both records with `skiff topic consume`; if you delete a topic that is not promoted, the mirror copies it again",
		"the sides differ in "+human.Count(differing, "partition"))
}
