package session

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (s *Session) printDryRun(cmd *cobra.Command, out Outcome) error {
	value := output.Message(out.DryRun)
	value["items"] = out.Items
	fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	return output.Print(cmd.OutOrStdout(), s.Format, value, dryRunTable(out))
}

// dryRunTable puts the most important rows first: errors, irreversible effects, changes and safety margins. Only the
// JSON output has the records, because they name topics by id.
func dryRunTable(out Outcome) output.Rows {
	r := out.DryRun
	before, after := r.GetBefore(), r.GetAfter()
	t := output.Rows{Head: []string{"what", "change", "before", "after"}, Wide: []string{"before", "after"}}
	for _, i := range out.Items {
		if !i.Done {
			t.Add("refused", i.Item+": "+i.Error)
		}
	}
	for _, text := range r.GetIrreversible() {
		t.Add("cannot be undone", text)
	}
	for _, i := range out.Items {
		if i.Done && len(r.GetValues())+len(r.GetPartitions()) == 0 { // otherwise those rows name the items
			t.Add("accepted", i.Item)
		}
	}
	for _, v := range r.GetValues() {
		t.Add("value", v.GetName()+": "+transition(cmp.Or(v.GetBefore(), "none"), cmp.Or(v.GetAfter(), "none")))
	}
	for _, p := range r.GetPartitions() {
		t.Add("partition", PartitionText(p.GetTopic(), p.GetPartitionId())+": "+changeText(p),
			stateText(p.GetBefore()), stateText(p.GetAfter()))
	}
	if more := int(r.GetPartitionsChanged()) - len(r.GetPartitions()); more > 0 {
		t.Add("partition", fmt.Sprintf("and %d more", more))
	}
	for _, b := range r.GetBrokers() {
		name := fmt.Sprint(b.GetBrokerId())
		if b.GetRack() != "" {
			name += " in rack " + b.GetRack()
		}
		t.Add("broker", fmt.Sprintf("%s: leads %s, replicas %s", name,
			transition(b.GetLeadersBefore(), b.GetLeadersAfter()),
			transition(b.GetReplicasBefore(), b.GetReplicasAfter())))
	}
	t.Add("leaderless partitions", transition(before.GetLeaderless(), after.GetLeaderless()))
	t.Add("active brokers", transition(before.GetActiveBrokers(), after.GetActiveBrokers()))
	if r.GetPartitionsChanged() > 0 {
		t.Add("ISR members to spare", transition(marginText(before), marginText(after))+
			" (the smallest of the changed partitions)")
	}
	t.Add("quorum nodes to spare", transition(before.GetQuorumMargin(), after.GetQuorumMargin()))
	return t
}

// transition returns "1 -> 2", or only one value if it does not change.
func transition[T comparable](before, after T) string {
	if before == after {
		return fmt.Sprint(after)
	}
	return fmt.Sprint(before, " -> ", after)
}

// changeText names only what changes, as the history does.
func changeText(c *controllerv1.DryRunPartition) string {
	a, b := c.GetBefore(), c.GetAfter()
	switch {
	case a == nil:
		return "created with " + stateText(b)
	case b == nil:
		return "deleted"
	}
	var parts []string
	add := func(name string, before, after []int32) {
		if !slices.Equal(before, after) {
			parts = append(parts, name+" "+transition(cmp.Or(IDs(before), "none"), cmp.Or(IDs(after), "none")))
		}
	}
	add("leader", []int32{a.GetLeader()}, []int32{b.GetLeader()})
	add("replicas", a.GetReplicas(), b.GetReplicas())
	add("isr", a.GetIsr(), b.GetIsr())
	add("adding", a.GetAdding(), b.GetAdding())
	add("removing", a.GetRemoving(), b.GetRemoving())
	add("racks", []int32{a.GetRacks()}, []int32{b.GetRacks()})
	return cmp.Or(strings.Join(parts, ", "), "keeps "+stateText(b))
}

// marginText returns the fewest spare ISR members of any changed partition, or "none" if no partition changes.
func marginText(c *controllerv1.DryRunCluster) string {
	if c.GetChangedPartitions() == 0 {
		return "none"
	}
	return fmt.Sprint(c.GetMinMargin())
}

func stateText(s *controllerv1.DryRunState) string {
	if s == nil {
		return "none"
	}
	text := fmt.Sprintf("leader %d, replicas %s, isr %s, %d racks",
		s.GetLeader(), IDs(s.GetReplicas()), IDs(s.GetIsr()), s.GetRacks())
	if len(s.GetAdding())+len(s.GetRemoving()) > 0 {
		text += fmt.Sprintf(", adding %s, removing %s", IDs(s.GetAdding()), IDs(s.GetRemoving()))
	}
	return text
}

// DryRunFlag adds --dry-run to a mutation.
func DryRunFlag(cmd *cobra.Command, dryRun *bool) *cobra.Command {
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "show the changes and their irreversible effects, without applying them")
	return cmd
}
