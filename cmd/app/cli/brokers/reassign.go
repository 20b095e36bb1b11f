package brokers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// ReassignCommand returns `skiff reassign`.
func ReassignCommand() *cobra.Command {
	cmd := session.ParentCommand("reassign", "Move replicas between brokers")
	s := session.New(cmd)
	cmd.AddCommand(reassignPlan(s), reassignApply(s), reassignList(s), reassignCancel(s))
	return cmd
}

func reassignList(s *session.Session) *cobra.Command {
	wait := false
	cmd := &cobra.Command{
		Use: "list", Short: "List running reassignments, how much they have copied and what they are waiting for",
		Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait && s.AsOf != "" {
				return exit.Usage("pass only one of them", "--wait and --as-of cannot be combined")
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			moves, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]inspect.Move], error) { return c.Moves(ctx, s.AsOf) })
			if err != nil {
				return err
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, moves, movesTable(moves)); err != nil ||
				!wait || len(moves) == 0 {
				return err
			}
			return awaitMoves(s, cmd, targetsOf(moves))
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, waitForMovesHelp)
	return s.AsOfFlag(cmd)
}

func movesTable(moves []inspect.Move) output.Rows {
	table := output.Rows{
		Head: []string{"topic", "partition", "leader", "replicas", "isr", "adding", "removing", "copied", "of", "time left", "reason", "waits for"},
		Wide: []string{"leader", "replicas", "isr"}, Below: []string{"reason", "waits for"},
	}
	for _, m := range moves {
		copied, total := m.Progress()
		left := ""
		if m.SecondsLeft != nil {
			left = human.Duration(time.Duration(*m.SecondsLeft) * time.Second)
		}
		table.Add(m.Topic, m.Partition, m.Leader, session.IDs(m.Replicas), session.IDs(m.ISR),
			session.IDs(m.Adding), session.IDs(m.Removing), copied, total, left, m.Reason, strings.Join(m.Waits, "; "))
	}
	return table
}

// planBytesMax limits the size of a reassignment plan file (I20).
const planBytesMax = 64 << 20

func reassignApply(s *session.Session) *cobra.Command {
	dryRun, wait := false, false
	cmd := &cobra.Command{
		Use: "apply FILE|-", Short: "Start the moves of a reassignment plan", Args: session.OneArg,
		Long: "Start the moves of a plan from `skiff reassign plan -o json`. Pass - to read standard input.\n\nYou can also write a plan by hand: [{\"topic\": \"orders\", \"partition\": 0, \"to\": [1, 2, 3]}]",
		RunE: func(cmd *cobra.Command, args []string) error {
			if wait && dryRun {
				return exit.Usage("pass only one of them", "--wait and --dry-run cannot be combined")
			}
			plan, err := readPlan(cmd, args[0])
			if err != nil {
				return err
			}
			var moves []*controllerv1.Reassignment
			targets := moveTargets{}
			for _, m := range plan {
				targets[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}] = m.To
				moves = append(moves,
					&controllerv1.Reassignment{Topic: m.Topic, PartitionId: m.Partition, Replicas: &metadatav1.BrokerIDs{Ids: m.To}})
			}
			if err := s.Mutate(cmd, dryRun, alterReassignments("reassign", moves)); err != nil || !wait || len(moves) == 0 {
				return err
			}
			return awaitMoves(s, cmd, targets)
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, waitForMovesHelp)
	return session.DryRunFlag(cmd, &dryRun)
}

func readPlan(cmd *cobra.Command, path string) ([]plannedMove, error) {
	in := cmd.InOrStdin()
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, exit.Usage("pass a plan file, or - for standard input", "%v", err)
		}
		defer file.Close()
		in = file
	}
	var plan []plannedMove
	decoder := json.NewDecoder(io.LimitReader(in, planBytesMax))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&plan); err != nil {
		return nil, exit.Usage("create one with `skiff reassign plan -o json`",
			"%s is not a valid reassignment plan: %v", path, err)
	}
	for _, m := range plan {
		if len(m.To) == 0 {
			return nil, exit.Usage("list the target brokers of every partition in the field \"to\"",
				"%s-%d has no \"to\"", m.Topic, m.Partition)
		}
	}
	return plan, nil
}

func alterReassignments(verb string, moves []*controllerv1.Reassignment) session.Mutation {
	return session.Mutation{Verb: verb,
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			resp, err := c.AlterReassignments(ctx, &controllerv1.AlterReassignmentsRequest{
				Context: session.RequestContext("AlterPartitionReassignments"), ValidateOnly: dryRun, Partitions: moves,
			})
			out := session.Outcome{DryRun: resp.GetDryRun()}
			for _, p := range resp.GetPartitions() {
				out.Items = append(out.Items, session.Item(session.PartitionText(p.GetTopic(), p.GetPartitionId()), p.GetError()))
			}
			return out, err
		}}
}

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
	return session.Mutation{Verb: plain.Verb,
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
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
