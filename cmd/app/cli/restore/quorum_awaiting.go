package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// awaitingPoll is the polling interval of --wait.
const awaitingPoll = 250 * time.Millisecond

// missingText describes why the broker blocks elections.
func missingText(b *controllerv1.MissingBroker) string {
	switch {
	case b.GetHeld():
		return fmt.Sprintf("has the newest records, but was fenced by an operator (run `skiff broker resume %d`)",
			b.GetBrokerId())
	case b.GetFenced():
		return "has the newest records, but is fenced"
	case b.GetRegistered():
		return "is registered, but has not reported its logs"
	}
	return "has not registered since the restore"
}

func awaitingTable(waiting []*controllerv1.AwaitingPartition, elected []*controllerv1.RecoveryElection) output.Rows {
	t := output.Rows{
		Head:  []string{"partition", "state", "replicas", "missing", "leader", "log end", "at risk"},
		Below: []string{"log end", "at risk"},
	}
	for _, p := range waiting {
		leader := "none can be elected"
		if p.GetWouldElect() >= 0 {
			leader = fmt.Sprintf("%d if elected now", p.GetWouldElect())
		}
		t.Add(session.PartitionText(p.GetTopic(), p.GetPartitionId()), "awaiting",
			session.IDs(p.GetReplicas()), session.IDs(p.GetMissing()), leader,
			reportedEnds(p.GetReports()), unreadable(p.GetReports()))
	}
	for _, e := range elected {
		t.Add(session.PartitionText(e.GetTopic(), e.GetPartitionId()), "elected", "", session.IDs(e.GetMissing()),
			e.GetLeader(), e.GetLogEndOffset(), possibleLoss(e))
	}
	return t
}

// possibleLoss describes the records that the election may have lost.
func possibleLoss(e *controllerv1.RecoveryElection) string {
	var words []string
	silent := slices.Clone(e.GetMissing())
	for _, r := range e.GetLate() {
		silent = slices.DeleteFunc(silent, func(id int32) bool { return id == r.GetBrokerId() })
		switch {
		case !r.GetPresent() || r.GetLogEndOffset() <= e.GetLogEndOffset():
			words = append(words, fmt.Sprintf("broker %d had no newer records", r.GetBrokerId()))
		default:
			words = append(words, fmt.Sprintf("broker %d had offsets %d to %d",
				r.GetBrokerId(), e.GetLogEndOffset(), r.GetLogEndOffset()-1))
		}
	}
	if len(silent) > 0 {
		words = append(words, fmt.Sprintf("offsets from %d, if brokers %s have them",
			e.GetLogEndOffset(), session.IDs(silent)))
	}
	return strings.Join(words, "; ")
}

// unreadable lists the replicas that could not be opened.
func unreadable(list []*controllerv1.ReplicaReport) string {
	var words []string
	for _, r := range list {
		if r.GetUnreadable() {
			words = append(words, fmt.Sprintf("unreadable on broker %d", r.GetBrokerId()))
		}
	}
	return strings.Join(words, "; ")
}

// reportedEnds formats the log end offsets by broker, for example "1:10 3:none".
func reportedEnds(list []*controllerv1.ReplicaReport) string {
	words := make([]string, 0, len(list))
	for _, r := range list {
		switch {
		case r.GetUnreadable():
			words = append(words, fmt.Sprintf("%d:unreadable", r.GetBrokerId()))
		case r.GetPresent():
			words = append(words, fmt.Sprintf("%d:%d", r.GetBrokerId(), r.GetLogEndOffset()))
		default:
			words = append(words, fmt.Sprintf("%d:none", r.GetBrokerId()))
		}
	}
	return strings.Join(words, " ")
}

// listAwaiting gets the waiting partitions from the active controller.
func listAwaiting(ctx context.Context, c *client.Client) (*controllerv1.ListAwaitingResponse, error) {
	resp, err := c.ListAwaiting(ctx, &controllerv1.ListAwaitingRequest{})
	if err != nil {
		return nil, advice.QuorumError("awaiting", err)
	}
	return resp, nil
}

// AwaitingCommand returns `skiff quorum awaiting`.
func AwaitingCommand(s *session.Session) *cobra.Command {
	wait := false
	cmd := &cobra.Command{
		Use: "awaiting", Short: "List the partitions that are waiting for brokers after a restore", Args: session.NoArgs,
		Long: `List the partitions that have no leader yet after a restore, and the brokers they are waiting for.

The leaders in a snapshot may be out of date. Each partition therefore waits until all its replicas
have reported their logs, and then elects the most complete one.

The list also shows elections forced with "skiff elect --awaiting", and the offsets that they may
have lost.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			c, _, err := s.Quorum(ctx)
			if err != nil {
				return err
			}
			defer c.Close()
			status, err := awaitReports(ctx, c, wait, output.ProgressOf(s.Stderr))
			if err != nil {
				return err
			}
			table := awaitingTable(status.GetPartitions(), status.GetElections())
			if err := output.Print(cmd.OutOrStdout(), s.Format, output.Message(status), table); err != nil {
				return err
			}
			fmt.Fprintln(cmd.ErrOrStderr(), awaitingSummary(status))
			if wait && status.GetAwaiting() > 0 {
				return &exit.Error{
					Code:  exit.CodeUnhealthy,
					Cause: fmt.Sprintf("%d partitions are still waiting for brokers", status.GetAwaiting()),
					Fix:   "start the missing brokers, or elect without them: skiff elect --awaiting",
				}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false,
		"wait until no partition is waiting; exit with 10 if --timeout expires first")
	return cmd
}

// awaitReports returns the current status. If wait is set, it polls until no partition is waiting or ctx is done.
func awaitReports(
	ctx context.Context, c *client.Client, wait bool, progress *output.Progress,
) (*controllerv1.ListAwaitingResponse, error) {
	defer progress.Clear()
	task := output.Task{Name: "electing leaders", Unit: "partitions"}
	ticker := time.NewTicker(awaitingPoll)
	defer ticker.Stop()
	var last *controllerv1.ListAwaitingResponse
	for {
		status, err := listAwaiting(ctx, c)
		switch {
		case err != nil && last != nil && ctx.Err() != nil:
			return last, nil
		case err != nil:
			return nil, err
		case !wait || status.GetAwaiting() == 0:
			return status, nil
		}
		last = status
		task.Total = max(task.Total, int64(status.GetAwaiting()))
		task.Done = task.Total - int64(status.GetAwaiting())
		progress.Update(task)
		select {
		case <-ctx.Done():
			return status, nil
		case <-ticker.C:
		}
	}
}

// awaitingSummary returns the totals, followed by one line per missing broker.
func awaitingSummary(s *controllerv1.ListAwaitingResponse) string {
	line := fmt.Sprintf("lineage %s, %s: %d partitions are waiting for brokers, %d elected a leader without all replicas",
		lineageText(s), confirmedText(s.GetConfirmed()), s.GetAwaiting(), s.GetRecoveryElections())
	for _, b := range s.GetMissingBrokers() {
		line += fmt.Sprintf("\nbroker %d %s: %d partitions wait for it",
			b.GetBrokerId(), missingText(b), b.GetPartitions())
	}
	if s.GetAwaiting() == 0 {
		return line
	}
	line += "\nto elect leaders without the missing brokers, run `skiff elect --awaiting`"
	if s.GetWaitMs() > 0 {
		line += fmt.Sprintf(" in %s, or add --now", (time.Duration(s.GetWaitMs()) * time.Millisecond).Round(time.Second))
	}
	return line
}

func confirmedText(confirmed bool) string {
	if confirmed {
		return "confirmed"
	}
	return "not confirmed"
}

func lineageText(s *controllerv1.ListAwaitingResponse) string {
	lineage := s.GetLineage()
	return fmt.Sprintf("%d/%s", lineage.GetNumber(), data.IDText(lineage.GetUuid()))
}

// ElectAwaiting elects leaders among the replicas that have reported so far.
func ElectAwaiting(s *session.Session, cmd *cobra.Command, names []string, now, dryRun bool) error {
	partitions, err := session.ParsePartitions(names)
	if err != nil {
		return err
	}
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	resp, err := c.ElectAwaiting(ctx,
		&controllerv1.ElectAwaitingRequest{Partitions: partitions, Now: now, ValidateOnly: dryRun})
	if err != nil {
		return advice.QuorumError("elect", err)
	}
	if refused := resp.GetError(); refused != nil {
		return exit.Failed("wait, or pass --now", "elect: %s", refused.GetMessage())
	}
	var refused session.FailedItems
	for _, r := range resp.GetRefused() {
		refused.Add(session.PartitionText(r.GetTopic(), r.GetPartitionId()), r.GetError().GetMessage())
	}
	if dryRun {
		fmt.Fprintln(cmd.ErrOrStderr(),
			"nothing was changed; without --dry-run, records that only the missing replicas have are lost")
	}
	table := awaitingTable(nil, resp.GetElections())
	if err := output.Print(cmd.OutOrStdout(), s.Format, output.Message(resp), table); err != nil {
		return err
	}
	if len(resp.GetRefused()) > 0 {
		return exit.Failed("`skiff quorum awaiting` shows the missing brokers",
			"the election failed for %d partitions: %s", len(resp.GetRefused()), refused.Text())
	}
	return nil
}
