package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
			img, err := f.publicImage(cmd)
			if err != nil {
				return err
			}
			if err := checkPlanned(img, o); err != nil {
				return err
			}
			proposal, err := controller.Plan(img, controller.Usage{}, o)
			if err != nil {
				return exit.Failed("`skiff broker list` shows which brokers are active", "plan: %v", err)
			}
			moves, plan := proposal.Moves, []plannedMove{}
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
			return exit.Failed("`skiff topic list` shows the existing topics", "there is no topic %q", name)
		}
	}
	for _, id := range o.Exclude {
		if _, ok := img.Broker(id); !ok && img.NumReplicasOf(id) == 0 {
			return exit.Failed("`skiff broker list` shows the registered brokers", "no broker %d is registered, and no partition has a replica there", id)
		}
	}
	return nil
}
