package brokers

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/planner"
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
	// Bytes is how much they copy. Code and Reason say why.
	Bytes  int64            `json:"bytes"`
	Code   planner.MoveCode `json:"code"`
	Reason string           `json:"reason"`
}

func reassignPlan(s *session.Session) *cobra.Command {
	var o planner.PlanOptions
	cmd := &cobra.Command{
		Use: "plan", Short: "Plan moves that balance replicas, bytes and leaders across brokers and racks",
		Args: session.NoArgs,
		Long: `Plan moves that balance the live brokers, and copy few bytes. The rules are, in this order: the
replicas of a partition are in different racks; no disk is above 80 %; each topic is spread evenly;
the bytes of the brokers differ by at most 10 %; the preferred leaders are even.

The moves go to standard output. Each broker's usage before and after goes to standard error.
This command changes nothing. Save the plan with -o json, and pass it to "skiff reassign apply".`,
		Example: "  skiff reassign plan\n  skiff reassign plan --topic orders --replication-factor 3\n  skiff reassign plan --exclude-broker 3 -o json > plan.json && skiff reassign apply plan.json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := s.PublicImage(cmd)
			if err != nil {
				return err
			}
			if err := checkPlanned(img, o); err != nil {
				return err
			}
			usage, err := plannedUsage(s, cmd, img)
			if err != nil {
				return err
			}
			proposal, err := planner.Plan(img, usage, o)
			if err != nil {
				return exit.Failed("`skiff topic list` shows the existing topics", "%v", err)
			}
			if err := checkProblems(cmd.ErrOrStderr(), proposal.Problems); err != nil {
				return err
			}
			return printProposal(s, cmd, proposal)
		},
	}
	cmd.Flags().StringSliceVar(&o.Topics, "topic", nil,
		"plan only the topic with this `NAME` (repeatable; default: all topics)")
	cmd.Flags().IntVar(&o.Replicas, "replication-factor", 0, "add replicas until each partition has at least this many")
	cmd.Flags().Int32SliceVar(&o.Exclude, "exclude-broker", nil,
		"move all replicas off the broker with this `ID` (repeatable)")
	return cmd
}

// plannedUsage returns the sizes and the free space. The controller keeps none for an earlier moment.
func plannedUsage(s *session.Session, cmd *cobra.Command, img *fsm.Image) (planner.Usage, error) {
	if s.AsOf != "" {
		return planner.Usage{}, nil
	}
	return session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[planner.Usage], error) {
		reports, err := c.Usage(cmd.Context())
		return inspect.Result[planner.Usage]{Value: reports.Usage(img)}, err
	})
}

// checkProblems fails if a replica that must move has no destination, and prints the other problems as warnings.
func checkProblems(w io.Writer, problems []planner.Problem) error {
	for _, p := range problems {
		text := p.Text
		if p.Partitions > 1 {
			text += fmt.Sprintf(" (%d partitions in all)", p.Partitions)
		}
		if p.Code == planner.ProblemTooFewBrokers || p.Code == planner.ProblemNoRoom {
			return exit.Failed("`skiff broker list` shows which brokers are active", "plan: %s", text)
		}
		session.PrintWarnings(w, []string{text})
	}
	return nil
}

func printProposal(s *session.Session, cmd *cobra.Command, proposal *planner.Proposal) error {
	plan, copied := []plannedMove{}, 0
	moves := output.Rows{Head: []string{"topic", "partition", "from", "to", "copied", "bytes", "reason"}, Spill: []string{"reason"}}
	for _, m := range proposal.Moves {
		plan = append(plan, plannedMove{
			Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To, Copied: append([]int32{},
				m.Added()...), Bytes: m.Bytes, Code: m.Code, Reason: m.Reason,
		})
		copied += len(m.Added())
		moves.Add(m.Topic, m.Partition, session.IDs(m.From), session.IDs(m.To),
			session.IDs(m.Added()), human.Bytes(m.Bytes), m.Reason)
	}
	if err := output.Print(cmd.OutOrStdout(), s.Format, plan, moves); err != nil {
		return err
	}
	w := cmd.ErrOrStderr()
	fmt.Fprintf(w, "the plan changes %d partitions and copies %d replicas with %s\n",
		len(plan), copied, human.Bytes(proposal.Bytes()))
	if proposal.Waiting > 0 {
		fmt.Fprintf(w, "%d more moves have no room yet; plan again when the others are complete\n", proposal.Waiting)
	}
	if proposal.CountsOnly {
		session.PrintWarnings(w,
			[]string{"some brokers have reported no disk usage, so the plan counts replicas instead of bytes"})
	}
	brokers := output.Rows{Head: []string{"broker", "replicas", "leaders", "bytes", "disk"}}
	for _, b := range proposal.Brokers {
		was, will, disk := b.Before, b.After, "unknown"
		if was.Percent >= 0 {
			disk = fmt.Sprintf("%d %% -> %d %%", was.Percent, will.Percent)
		}
		brokers.Add(b.ID, fmt.Sprint(was.Replicas, " -> ", will.Replicas), fmt.Sprint(was.Leaders, " -> ", will.Leaders),
			human.Bytes(was.Bytes)+" -> "+human.Bytes(will.Bytes), disk)
	}
	return output.Print(w, output.Table, nil, brokers)
}

// checkPlanned rejects unknown brokers, which the planner would silently ignore. An unregistered broker is accepted if
// it still appears in replica lists.
func checkPlanned(img *fsm.Image, o planner.PlanOptions) error {
	for _, id := range o.Exclude {
		if _, ok := img.Broker(id); !ok && img.NumReplicasOf(id) == 0 {
			return exit.Failed("`skiff broker list` shows the registered brokers",
				"no broker %d is registered, and no partition has a replica there", id)
		}
	}
	return nil
}
