package restore

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// confirmResult is what confirm prints.
type confirmResult struct {
	Lineage  string `json:"lineage"`
	Changed  bool   `json:"changed"`
	DryRun   bool   `json:"dry_run"`
	Awaiting int32  `json:"awaiting"`
	Elected  int32  `json:"elected_without_all_reports"`
	// Irreversible names the records that are deleted after the confirmation.
	Irreversible []string `json:"irreversible"`
}

// ConfirmCommand returns `skiff quorum confirm`.
func ConfirmCommand(s *session.Session) *cobra.Command {
	var dryRun, yes bool
	cmd := &cobra.Command{
		Use: "confirm", Short: "Confirm a restore and allow metadata changes again", Args: session.NoArgs,
		Long: `Confirm a restore. This cannot be undone.

After a restore, clients can produce and consume, but only configs can be changed and
no data is deleted. That keeps a wrong snapshot from doing harm. This command ends that phase.
Partitions that are waiting for brokers continue to wait.

The command first names the topics in which retention or compaction will delete records. If the
snapshot has a shorter retention than you want, raise it with "skiff config set" before you confirm.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return confirmRestore(s, cmd, dryRun, yes) },
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the effect without confirming")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return cmd
}

func confirmRestore(s *session.Session, cmd *cobra.Command, dryRun, yes bool) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	status, err := listAwaiting(ctx, c)
	if err != nil {
		return err
	}
	deletions, strays, mirrors := []string{}, []string{}, []string{}
	if !status.GetConfirmed() {
		held, err := c.ListStrays(ctx, &controllerv1.ListStraysRequest{Context: session.RequestContext("ListStrays")})
		if err != nil {
			return advice.QuorumError("list strays", err)
		}
		strays, mirrors = strayRecords(held), readPausedMirrors(ctx, c)
		deletions = append(append(deletions, data.ListDeletions(ctx, s, nil)...), lateRecords(status)...)
	}
	session.PrintWarnings(cmd.ErrOrStderr(), deletions)
	if len(deletions) > 0 && dryRun {
		fmt.Fprintln(cmd.ErrOrStderr(), "to keep a topic's records, change its configs before you confirm, for example with `skiff config set topic NAME retention.ms=-1`")
	}
	session.PrintWarnings(cmd.ErrOrStderr(), slices.Concat(strays, mirrors))
	if deletions = append(deletions, strays...); len(deletions) > 0 && !dryRun && !yes {
		if err := session.Confirm(cmd, "confirm the restore, and delete these records?"); err != nil {
			return err
		}
		ctx, cancel = s.WithTimeout(cmd) // the prompt may have used up the time
		defer cancel()
	}
	resp, err := c.ConfirmLineage(ctx, &controllerv1.ConfirmLineageRequest{Lineage: status.GetLineage(), ValidateOnly: dryRun})
	if err != nil {
		return advice.QuorumError("confirm", err)
	}
	if refused := resp.GetError(); refused != nil {
		return exit.Failed("check `skiff quorum awaiting` and repeat the command", "confirm: %s", refused.GetMessage())
	}
	value := confirmResult{
		Lineage: lineageText(status), Changed: !dryRun && !resp.GetAlready(), DryRun: dryRun,
		Awaiting: resp.GetAwaiting(), Elected: status.GetRecoveryElections(), Irreversible: deletions,
	}
	table := output.Rows{Head: []string{"lineage", "changed", "awaiting", "elected without all reports"}}
	table.Add(value.Lineage, value.Changed, value.Awaiting, value.Elected)
	reportInternalTopic(cmd.ErrOrStderr(), resp.GetUndeleted(), "committed offsets")
	reportInternalTopic(cmd.ErrOrStderr(), resp.GetUndeletedTransactions(),
		"transactions; check `skiff txn hanging` afterwards")
	if !resp.GetAlready() {
		fmt.Fprintln(cmd.ErrOrStderr(), "users, ACLs and tokens are those of the snapshot: later removals and deny ACLs are lost; check them with `skiff security review`")
	}
	switch {
	case resp.GetAlready():
		fmt.Fprintln(cmd.ErrOrStderr(), "already confirmed, nothing changed")
	case dryRun:
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed; without --dry-run the restore is confirmed, which cannot be undone")
	}
	return output.Print(cmd.OutOrStdout(), s.Format, value, table)
}

// strayRecords names the topics and partitions that only the brokers have.
// The confirmation starts their retention time.
func strayRecords(held *controllerv1.ListStraysResponse) (lines []string) {
	const when = "24 hours after the confirmation (the default of log.stray.retention.ms), or earlier if disk space is low"
	for _, t := range held.GetTopics() {
		s := data.SummariseStray(t)
		// another topic may have had the same name
		what, command := "is not in the restored metadata", fmt.Sprintf("skiff topic undelete --id %s", s.ID)
		switch {
		case fsm.IsInternalTopic(s.Name): // see reportInternalTopic
			continue
		case s.Known > 0:
			what, command = "has partitions that are not in the restored metadata", fmt.Sprintf("skiff topic alter %s --partitions %d", s.Name, s.Partitions)
		case s.Name == "":
			command += " --name NAME"
		}
		lines = append(lines, fmt.Sprintf("topic %s %s: brokers delete these records %s; to keep them, confirm and then run `%s`", cmp.Or(s.Name, s.ID), what, when, command))
	}
	if missing := held.GetMissingBrokers(); len(missing) > 0 {
		lines = append(lines, fmt.Sprintf("brokers %s have not reported, and may have newer topics that they will delete; start them and check `skiff topic undelete --list`", session.IDs(missing)))
	}
	return append(lines, data.OmittedStrays(held)...)
}

// lateRecords names the replicas that truncate after the confirmation, because a leader was elected without them.
func lateRecords(status *controllerv1.ListAwaitingResponse) (lines []string) {
	for _, e := range status.GetElections() {
		longer := func(r *controllerv1.ReplicaReport) bool { return r.GetLogEndOffset() > e.GetLogEndOffset() }
		if len(e.GetLate()) < len(e.GetMissing()) || slices.ContainsFunc(e.GetLate(), longer) {
			lines = append(lines, session.PartitionText(e.GetTopic(), e.GetPartitionId())+
				" gives up the records that its leader lacks: "+possibleLoss(e))
		}
	}
	return lines
}

// reportInternalTopic prints that the confirmation undeletes an internal topic, unless back is nil. lost says what an
// empty partition loses.
func reportInternalTopic(w io.Writer, back *controllerv1.UndeleteTopicResponse, lost string) {
	if back != nil {
		fmt.Fprintf(w, "%s is not in the snapshot, and confirming recovers it from the brokers; of its %d partitions, %d start empty and lose their %s\n",
			back.GetName(), back.GetNumPartitions(), len(back.GetEmptyPartitions()), lost)
	}
}
