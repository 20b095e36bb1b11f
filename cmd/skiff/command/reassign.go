package command

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/explain"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

func reassignCommand() *cobra.Command {
	cmd := parentCommand("reassign", "Move replicas between brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.reassignPlan(), f.reassignApply(), f.reassignList(), f.reassignCancel())
	return cmd
}

// plannedMove is one partition of a reassignment plan. `reassign plan` prints a JSON list of these for `reassign
// apply`.
type plannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	// Copied lists the brokers that get a new replica. It is empty if only the replica order changes.
	Copied []int32 `json:"copied"`
}

func (f *finder) reassignPlan() *cobra.Command {
	var o controller.PlanOptions
	cmd := &cobra.Command{
		Use: "plan", Short: "Plan moves that balance replicas and leaders across brokers and racks", Args: noArgs,
		Long: `Plan the fewest moves that balance replicas and preferred leaders across the live brokers. The
replicas of a partition are placed in different racks where possible.

This command changes nothing. Save the plan with -o json, and pass it to "skiff reassign apply".`,
		Example: "  skiff reassign plan\n  skiff reassign plan --topic orders --replication-factor 3\n  skiff reassign plan --exclude-broker 3 -o json > plan.json && skiff reassign apply plan.json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := f.image(cmd)
			if err != nil {
				return err
			}
			if err := checkPlanned(img, o); err != nil {
				return err
			}
			moves, err := controller.Plan(img, o)
			if err != nil {
				return config.Failed("`skiff broker list` shows which brokers are active", "plan: %v", err)
			}
			plan := []plannedMove{}
			table := output.Rows{Head: []string{"topic", "partition", "from", "to", "copied"}}
			copied := 0
			for _, m := range moves {
				plan = append(plan, plannedMove{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To, Copied: append([]int32{}, m.Added()...)})
				copied += len(m.Added())
				table.Add(m.Topic, m.Partition, ids(m.From), ids(m.To), ids(m.Added()))
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "the plan changes %d partitions and copies %d replicas\n", len(moves), copied)
			return output.Print(cmd.OutOrStdout(), f.format, plan, table)
		},
	}
	cmd.Flags().StringSliceVar(&o.Topics, "topic", nil, "plan only the topic with this `NAME` (repeatable; default: all topics)")
	cmd.Flags().IntVar(&o.Replicas, "replication-factor", 0, "add replicas until each partition has at least this many")
	cmd.Flags().Int32SliceVar(&o.Exclude, "exclude-broker", nil, "move all replicas off the broker with this `ID` (repeatable)")
	return cmd
}

// checkPlanned rejects unknown topics and brokers, which the planner would silently ignore. An unregistered broker is
// accepted if it still appears in replica lists.
func checkPlanned(img *fsm.Image, o controller.PlanOptions) error {
	for _, name := range o.Topics {
		if _, ok := img.TopicByName(name); !ok {
			return config.Failed("`skiff topic list` shows the existing topics", "there is no topic %q", name)
		}
	}
	for _, id := range o.Exclude {
		if _, ok := img.Broker(id); !ok && img.NumReplicasOf(id) == 0 {
			return config.Failed("`skiff broker list` shows the registered brokers", "no broker %d is registered, and no partition has a replica there", id)
		}
	}
	return nil
}

// planBytesMax limits the size of a reassignment plan file (I20).
const planBytesMax = 64 << 20

func (f *finder) reassignApply() *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: "apply FILE|-", Short: "Start the moves of a reassignment plan", Args: oneArg,
		Long: "Start the moves of a plan from `skiff reassign plan -o json`. Pass - to read standard input.\n\nYou can also write a plan by hand: [{\"topic\": \"orders\", \"partition\": 0, \"to\": [1, 2, 3]}]",
		RunE: func(cmd *cobra.Command, args []string) error {
			plan, err := readPlan(cmd, args[0])
			if err != nil {
				return err
			}
			var moves []*controllerv1.Reassignment
			for _, m := range plan {
				moves = append(moves, &controllerv1.Reassignment{Topic: m.Topic, PartitionId: m.Partition, Replicas: &metadatav1.BrokerIDs{Ids: m.To}})
			}
			return f.mutate(cmd, dryRun, alterReassignments("reassign", moves))
		},
	}
	return dryRunFlag(cmd, &dryRun)
}

func readPlan(cmd *cobra.Command, path string) ([]plannedMove, error) {
	in := cmd.InOrStdin()
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, config.Usage("pass a plan file, or - for standard input", "%v", err)
		}
		defer file.Close()
		in = file
	}
	var plan []plannedMove
	decoder := json.NewDecoder(io.LimitReader(in, planBytesMax))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&plan); err != nil {
		return nil, config.Usage("create one with `skiff reassign plan -o json`", "%s is not a valid reassignment plan: %v", path, err)
	}
	for _, m := range plan {
		if len(m.To) == 0 {
			return nil, config.Usage("list the target brokers of every partition in the field \"to\"", "%s-%d has no \"to\"", m.Topic, m.Partition)
		}
	}
	return plan, nil
}

func alterReassignments(verb string, moves []*controllerv1.Reassignment) mutation {
	return mutation{verb: verb, send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		resp, err := c.AlterReassignments(ctx, &controllerv1.AlterReassignmentsRequest{
			Context: requestContext("AlterPartitionReassignments"), ValidateOnly: dryRun, Partitions: moves,
		})
		out := outcome{dryRun: resp.GetRehearsal()}
		for _, p := range resp.GetPartitions() {
			out.items = append(out.items, item(partitionText(p.GetTopic(), p.GetPartitionId()), p.GetError()))
		}
		return out, err
	}}
}

// movingPartition is one partition in the output of list.
type movingPartition struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Leader    int32    `json:"leader"`
	Replicas  []int32  `json:"replicas"`
	ISR       []int32  `json:"isr"`
	Adding    []int32  `json:"adding"`
	Removing  []int32  `json:"removing"`
	Waits     []string `json:"waits_for"`
}

func (f *finder) reassignList() *cobra.Command {
	return f.asOfFlag(&cobra.Command{
		Use: "list", Short: "List running reassignments and what they are waiting for", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			img, err := f.imageIn(ctx)
			if err != nil {
				return err
			}
			facts := explain.Facts{Image: img}
			if facts.Fencings, err = f.fencings(ctx, img, fencedBrokers(img)); err != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot read the reasons for fenced brokers: %v\n", err)
			}
			list := []movingPartition{}
			table := output.Rows{Head: []string{"topic", "partition", "leader", "replicas", "isr", "adding", "removing", "waits for"}}
			for topic := range img.Topics() {
				for i, p := range topic.Partitions() {
					if len(p.Adding)+len(p.Removing) == 0 {
						continue
					}
					m := movingPartition{
						Topic: topic.Name(), Partition: i, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR,
						Adding: append([]int32{}, p.Adding...), Removing: append([]int32{}, p.Removing...), Waits: explain.Waits(facts, p),
					}
					list = append(list, m)
					table.Add(m.Topic, m.Partition, m.Leader, ids(m.Replicas), ids(m.ISR), ids(m.Adding), ids(m.Removing), strings.Join(m.Waits, "; "))
				}
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	})
}

func (f *finder) reassignCancel() *cobra.Command {
	dryRun, all := false, false
	cmd := &cobra.Command{
		Use: "cancel TOPIC-PARTITION...", Short: "Cancel running reassignments", Args: partitionNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if all == (len(args) > 0) {
				return config.Usage("pass either partition names or --all", "missing or conflicting selection of partitions")
			}
			var moves []*controllerv1.Reassignment
			for _, arg := range args {
				topic, partition, err := parsePartition(arg)
				if err != nil {
					return err
				}
				moves = append(moves, &controllerv1.Reassignment{Topic: topic, PartitionId: partition})
			}
			if all {
				img, err := f.image(cmd)
				if err != nil {
					return err
				}
				moves = allMoving(img)
			}
			return f.mutate(cmd, dryRun, alterReassignments("cancel", moves))
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "cancel all running reassignments")
	return dryRunFlag(cmd, &dryRun)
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
