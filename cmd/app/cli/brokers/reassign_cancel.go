package brokers

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func reassignCancel(s *session.Session) *cobra.Command {
	dryRun, all := false, false
	cmd := &cobra.Command{
		Use: "cancel TOPIC-PARTITION...", Short: "Cancel running reassignments", Args: session.PartitionNames,
		Long: `Cancel running reassignments, and drop the replicas that they were adding.

A cancel is refused if it would drop in-sync or eligible replicas and leave fewer than
min.insync.replicas of them. Reassign the partition to its original replicas instead.

The balancer starts its own moves again. To stop them, first cancel the removal of a broker, or set
balance.mode=suggest.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if all == (len(args) > 0) {
				return exit.Usage("pass either partition names or --all", "missing or conflicting selection of partitions")
			}
			var moves []*controllerv1.Reassignment
			for _, arg := range args {
				topic, partition, err := session.ParsePartition(arg)
				if err != nil {
					return err
				}
				moves = append(moves, &controllerv1.Reassignment{Topic: topic, PartitionId: partition})
			}
			img, err := s.PublicImage(cmd)
			if all {
				if err != nil {
					return err
				}
				moves = allMoving(img)
			}
			if err == nil { // named partitions can be cancelled without the right to read the metadata
				for mark := range img.Marks(fsm.MarkRemoving) {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: broker %[1]d is being removed, so its moves start again; to stop them, run `skiff broker remove --cancel %[1]d` first\n", mark.Broker)
				}
			}
			return s.Mutate(cmd, dryRun, cancelReassignments(s, cmd, moves))
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "cancel all running reassignments")
	return session.DryRunFlag(cmd, &dryRun)
}

// cancelReassignments returns the mutation. For a partition that cannot be cancelled safely, the next step is the
// reassignment to its original replicas.
func cancelReassignments(s *session.Session, cmd *cobra.Command, moves []*controllerv1.Reassignment) session.Mutation {
	plain := alterReassignments("cancel", moves)
	return session.Mutation{Verb: plain.Verb, Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
		out, err := plain.Send(ctx, c, dryRun)
		isUnsafe := func(i session.ItemOutcome) bool {
			return i.Code == controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT
		}
		if err != nil || !slices.ContainsFunc(out.Items, isUnsafe) {
			return out, err
		}
		img, err := s.Image(cmd)
		if err != nil {
			out.Notes = append(out.Notes, fmt.Sprintf("cannot look up the original replicas: %v", err))
		}
		for i, result := range out.Items {
			if isUnsafe(result) {
				out.Items[i].Fix = moveBackFix(img, moves[i])
			}
		}
		return out, nil
	}}
}

// moveBackFix returns the command that reassigns a partition to its original replicas. img may be nil.
func moveBackFix(img *fsm.Image, move *controllerv1.Reassignment) string {
	const fallback = "reassign the partition to its original replicas with `skiff reassign apply`"
	if img == nil {
		return fallback
	}
	topic, ok := img.TopicByName(move.GetTopic())
	if !ok {
		return fallback
	}
	p, _ := topic.Partition(move.GetPartitionId())
	var original []string
	for _, id := range p.Replicas {
		if !slices.Contains(p.Adding, id) {
			original = append(original, fmt.Sprint(id))
		}
	}
	return fmt.Sprintf(`move it back, which drops no replica until the original ones are in sync: echo '[{"topic":%q,"partition":%d,"to":[%s]}]' | skiff reassign apply -`,
		move.GetTopic(), move.GetPartitionId(), strings.Join(original, ","))
}

func allMoving(img *fsm.Image) []*controllerv1.Reassignment {
	var moves []*controllerv1.Reassignment
	for topic := range img.Topics() {
		for i, p := range topic.Partitions() {
			if len(p.Adding)+len(p.Removing) > 0 {
				moves = append(moves, &controllerv1.Reassignment{Topic: topic.Name(), PartitionId: i})
			}
		}
	}
	return moves
}
