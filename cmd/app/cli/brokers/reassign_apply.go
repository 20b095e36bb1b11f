package brokers

import (
	"context"
	"encoding/json"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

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
				moves = append(moves, &controllerv1.Reassignment{Topic: m.Topic, PartitionId: m.Partition, Replicas: &metadatav1.BrokerIDs{Ids: m.To}})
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
		return nil, exit.Usage("create one with `skiff reassign plan -o json`", "%s is not a valid reassignment plan: %v", path, err)
	}
	for _, m := range plan {
		if len(m.To) == 0 {
			return nil, exit.Usage("list the target brokers of every partition in the field \"to\"", "%s-%d has no \"to\"", m.Topic, m.Partition)
		}
	}
	return plan, nil
}

func alterReassignments(verb string, moves []*controllerv1.Reassignment) session.Mutation {
	return session.Mutation{Verb: verb, Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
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
