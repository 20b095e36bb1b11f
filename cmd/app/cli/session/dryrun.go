package session

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// dryRunView is the output of --dry-run.
type dryRunView struct {
	Items        []ItemOutcome  `json:"items"`
	DecidedAt    int64          `json:"metadata_offset"`
	Records      []dryRunRecord `json:"records"`
	Values       []dryRunValue  `json:"values"`
	Partitions   []dryRunChange `json:"partitions"`
	Changed      int32          `json:"partitions_changed"`
	Brokers      []dryRunLoad   `json:"brokers"`
	Before       dryRunCluster  `json:"before"`
	After        dryRunCluster  `json:"after"`
	Irreversible []string       `json:"irreversible"`
}

type dryRunRecord struct {
	// Text is the record as JSON, with protobuf field names.
	Text string `json:"record"`
}

// dryRunValue is a changed config, quota, feature level or broker hold.
type dryRunValue struct {
	Name   string `json:"name"`
	Before string `json:"before"`
	After  string `json:"after"`
}

type dryRunChange struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Before    *dryRunState `json:"before"`
	After     *dryRunState `json:"after"`
}

type dryRunState struct {
	Leader   int32   `json:"leader"`
	Replicas []int32 `json:"replicas"`
	ISR      []int32 `json:"isr"`
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
	Racks    int32   `json:"racks"`
	Margin   int32   `json:"margin"`
}

type dryRunLoad struct {
	Broker         int32  `json:"broker"`
	Rack           string `json:"rack"`
	LeadersBefore  int32  `json:"leaders_before"`
	LeadersAfter   int32  `json:"leaders_after"`
	ReplicasBefore int32  `json:"replicas_before"`
	ReplicasAfter  int32  `json:"replicas_after"`
}

type dryRunCluster struct {
	Leaderless    int32 `json:"leaderless"`
	ActiveBrokers int32 `json:"active_brokers"`
	Controllers   int32 `json:"controllers"`
	QuorumMargin  int32 `json:"quorum_margin"`
	MinMargin     int32 `json:"smallest_isr_margin"`
	Changed       int32 `json:"changed_partitions"`
}

func (s *Session) printDryRun(cmd *cobra.Command, out Outcome) error {
	view := dryRunViewOf(out)
	fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	return output.Print(cmd.OutOrStdout(), s.Format, view, view.table())
}

func dryRunViewOf(out Outcome) dryRunView {
	r := out.DryRun
	view := dryRunView{
		Items: out.Items, DecidedAt: r.GetMetadataOffset(), Changed: r.GetPartitionsChanged(), Records: []dryRunRecord{},
		Values: []dryRunValue{}, Partitions: []dryRunChange{}, Brokers: []dryRunLoad{}, Irreversible: append([]string{}, r.GetIrreversible()...),
		Before: dryRunClusterOf(r.GetBefore()), After: dryRunClusterOf(r.GetAfter()),
	}
	for _, record := range r.GetRecords() {
		text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(record)
		if err != nil {
			text = []byte(record.String())
		}
		view.Records = append(view.Records, dryRunRecord{Text: string(text)})
	}
	for _, v := range r.GetValues() {
		view.Values = append(view.Values, dryRunValue{Name: v.GetName(), Before: v.GetBefore(), After: v.GetAfter()})
	}
	for _, p := range r.GetPartitions() {
		view.Partitions = append(view.Partitions, dryRunChange{
			Topic: p.GetTopic(), Partition: p.GetPartitionId(), Before: dryRunStateOf(p.GetBefore()), After: dryRunStateOf(p.GetAfter()),
		})
	}
	for _, b := range r.GetBrokers() {
		view.Brokers = append(view.Brokers, dryRunLoad{
			Broker: b.GetBrokerId(), Rack: b.GetRack(), LeadersBefore: b.GetLeadersBefore(), LeadersAfter: b.GetLeadersAfter(),
			ReplicasBefore: b.GetReplicasBefore(), ReplicasAfter: b.GetReplicasAfter(),
		})
	}
	return view
}

func dryRunClusterOf(c *controllerv1.DryRunCluster) dryRunCluster {
	return dryRunCluster{
		Leaderless: c.GetLeaderless(), ActiveBrokers: c.GetActiveBrokers(), Controllers: c.GetControllers(),
		QuorumMargin: c.GetQuorumMargin(), MinMargin: c.GetMinMargin(), Changed: c.GetChangedPartitions(),
	}
}

func dryRunStateOf(s *controllerv1.DryRunState) *dryRunState {
	if s == nil {
		return nil
	}
	return &dryRunState{
		Leader: s.GetLeader(), Replicas: s.GetReplicas(), ISR: s.GetIsr(), Adding: s.GetAdding(), Removing: s.GetRemoving(),
		Racks: s.GetRacks(), Margin: s.GetMargin(),
	}
}

// table puts the most important rows first: errors, irreversible effects, changes and safety margins. Only the JSON
// output has the records, because they name topics by id.
func (v dryRunView) table() output.Rows {
	t := output.Rows{Head: []string{"what", "change", "before", "after"}, Wide: []string{"before", "after"}}
	for _, i := range v.Items {
		if !i.Done {
			t.Add("refused", i.Item+": "+i.Error)
		}
	}
	for _, text := range v.Irreversible {
		t.Add("cannot be undone", text)
	}
	for _, i := range v.Items {
		if i.Done && len(v.Values)+len(v.Partitions) == 0 { // otherwise those rows name the items
			t.Add("accepted", i.Item)
		}
	}
	for _, value := range v.Values {
		t.Add("value", value.Name+": "+transition(cmp.Or(value.Before, "none"), cmp.Or(value.After, "none")))
	}
	for _, p := range v.Partitions {
		t.Add("partition", PartitionText(p.Topic, p.Partition)+": "+p.text(), p.Before.text(), p.After.text())
	}
	if more := int(v.Changed) - len(v.Partitions); more > 0 {
		t.Add("partition", fmt.Sprintf("and %d more", more))
	}
	for _, b := range v.Brokers {
		name := fmt.Sprint(b.Broker)
		if b.Rack != "" {
			name += " in rack " + b.Rack
		}
		t.Add("broker", fmt.Sprintf("%s: leads %s, replicas %s", name, transition(b.LeadersBefore, b.LeadersAfter), transition(b.ReplicasBefore, b.ReplicasAfter)))
	}
	t.Add("leaderless partitions", transition(v.Before.Leaderless, v.After.Leaderless))
	t.Add("active brokers", transition(v.Before.ActiveBrokers, v.After.ActiveBrokers))
	if v.Changed > 0 {
		t.Add("ISR members to spare", transition(v.Before.margin(), v.After.margin())+" (the smallest of the changed partitions)")
	}
	t.Add("quorum nodes to spare", transition(v.Before.QuorumMargin, v.After.QuorumMargin))
	return t
}

// transition returns "1 -> 2", or only one value if it does not change.
func transition[T comparable](before, after T) string {
	if before == after {
		return fmt.Sprint(after)
	}
	return fmt.Sprint(before, " -> ", after)
}

// text names only what changes, as the history does.
func (c dryRunChange) text() string {
	a, b := c.Before, c.After
	switch {
	case a == nil:
		return "created with " + b.text()
	case b == nil:
		return "deleted"
	}
	var parts []string
	add := func(name string, before, after []int32) {
		if !slices.Equal(before, after) {
			parts = append(parts, name+" "+transition(cmp.Or(IDs(before), "none"), cmp.Or(IDs(after), "none")))
		}
	}
	add("leader", []int32{a.Leader}, []int32{b.Leader})
	add("replicas", a.Replicas, b.Replicas)
	add("isr", a.ISR, b.ISR)
	add("adding", a.Adding, b.Adding)
	add("removing", a.Removing, b.Removing)
	add("racks", []int32{a.Racks}, []int32{b.Racks})
	return cmp.Or(strings.Join(parts, ", "), "keeps "+b.text())
}

// margin returns the fewest spare ISR members of any changed partition, or "none" if no partition changes.
func (c dryRunCluster) margin() string {
	if c.Changed == 0 {
		return "none"
	}
	return fmt.Sprint(c.MinMargin)
}

func (s *dryRunState) text() string {
	if s == nil {
		return "none"
	}
	text := fmt.Sprintf("leader %d, replicas %s, isr %s, %d racks", s.Leader, IDs(s.Replicas), IDs(s.ISR), s.Racks)
	if len(s.Adding)+len(s.Removing) > 0 {
		text += fmt.Sprintf(", adding %s, removing %s", IDs(s.Adding), IDs(s.Removing))
	}
	return text
}

// DryRunFlag adds --dry-run to a mutation.
func DryRunFlag(cmd *cobra.Command, dryRun *bool) *cobra.Command {
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "show the changes and their irreversible effects, without applying them")
	return cmd
}
