package restore

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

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
	resp, err := c.ElectAwaiting(ctx, &controllerv1.ElectAwaitingRequest{Partitions: partitions, Now: now, ValidateOnly: dryRun})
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
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed; without --dry-run, records that only the missing replicas have are lost")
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
