package brokers

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/restore"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// ElectCommand returns `skiff elect`.
func ElectCommand() *cobra.Command {
	var awaiting, preferred, unclean, now, dryRun bool
	cmd := &cobra.Command{
		Use:   "elect --preferred|--unclean|--awaiting [TOPIC-PARTITION...]",
		Short: "Elect partition leaders",
		Args:  session.PartitionNames,
		Long: `Elect leaders for the named partitions, or for all partitions if none are named.

--preferred moves leadership to the first replica of each partition, if that replica is in sync.

--unclean elects the live replica with the longest log if a partition has no leader. Records that
this replica lacks are lost, including acknowledged ones.

--awaiting is for partitions that wait for a missing broker after a restore. It elects the replica
with the most complete log among those that have reported. Records that only the missing broker has
are lost. Until recovery.election.wait.ms has passed, it also requires --now.`,
		Example: "  skiff elect --preferred\n  skiff elect --unclean --dry-run orders-0\n  skiff quorum awaiting\n  skiff elect --awaiting --dry-run\n  skiff elect --awaiting --now orders-0",
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		switch {
		case awaiting && !preferred && !unclean:
			return restore.ElectAwaiting(s, cmd, names, now, dryRun)
		case preferred && !awaiting && !unclean && !now:
			return elect(s, cmd, controllerv1.ElectionType_ELECTION_TYPE_PREFERRED, names, dryRun)
		case unclean && !awaiting && !preferred && !now:
			return elect(s, cmd, controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN, names, dryRun)
		}
		return exit.Usage("pass exactly one of --preferred, --unclean and --awaiting; --now requires --awaiting",
			"missing or conflicting election type")
	}
	flags := cmd.Flags()
	flags.BoolVar(&preferred, "preferred", false, "elect the first replica of each partition, if it is in sync")
	flags.BoolVar(&unclean, "unclean", false,
		"where there is no leader, elect the live replica with the longest log; may lose records")
	flags.BoolVar(&awaiting, "awaiting", false,
		"after a restore, elect leaders without the missing brokers; may lose records")
	flags.BoolVar(&now, "now", false, "with --awaiting: do not wait for recovery.election.wait.ms to pass")
	flags.BoolVar(&dryRun, "dry-run", false, "show the result of the elections without changing anything")
	return cmd
}

// elect requests preferred or unclean elections.
func elect(s *session.Session, cmd *cobra.Command, kind controllerv1.ElectionType, names []string, dryRun bool) error {
	var partitions []*controllerv1.TopicPartition
	for _, name := range names {
		topic, partition, err := session.ParsePartition(name)
		if err != nil {
			return err
		}
		partitions = append(partitions, &controllerv1.TopicPartition{Topic: topic, PartitionId: partition})
	}
	return s.Mutate(cmd, dryRun, session.Mutation{Verb: "elect",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			resp, err := c.ElectLeaders(ctx, &controllerv1.ElectLeadersRequest{
				Context: session.RequestContext("ElectLeaders"), Type: kind, Partitions: partitions, ValidateOnly: dryRun,
			})
			out := session.Outcome{DryRun: resp.GetDryRun()}
			for _, p := range resp.GetPartitions() {
				out.Items = append(out.Items, session.Item(session.PartitionText(p.GetTopic(), p.GetPartitionId()), p.GetError()))
			}
			return out, err
		}})
}
