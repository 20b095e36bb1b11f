package bootstrap

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

// choose selects the plan: a committed one, else one prepared by an earlier attempt, else a new one.
func (f *flow) choose(ctx context.Context) error {
	plan, err := f.committedPlan()
	if err != nil {
		return err
	}
	if plan == nil {
		if err := f.checkReplaceable(ctx); err != nil {
			return err
		}
		if plan, err = f.preparedPlan(); err != nil {
			return err
		}
	}
	f.result.Resumed = plan != nil
	if plan == nil {
		if plan, err = f.newPlan(); err != nil {
			return err
		}
	}
	f.plan = plan
	return f.describe()
}

// describe copies the plan's ids into the result.
func (f *flow) describe() (err error) {
	f.result.ClusterID = f.plan.GetClusterId()
	if f.result.PlanID, err = fsm.UUIDFromBytes(f.plan.GetPlanId()); err != nil {
		return fmt.Errorf("plan id: %w", err)
	}
	uuid, err := fsm.UUIDFromBytes(f.plan.GetLineage().GetUuid())
	if err != nil {
		return fmt.Errorf("lineage: %w", err)
	}
	f.result.Lineage = fsm.LineageID{Number: f.plan.GetLineage().GetNumber(), UUID: uuid}
	return nil
}

// committedPlan returns the plan that any voter has committed, or nil. It fails if that plan differs from the request.
func (f *flow) committedPlan() (*quorumv1.Plan, error) {
	var plan *quorumv1.Plan
	for _, v := range f.voters {
		if !f.formatted(v) {
			continue
		}
		held := f.status[v.NodeID].GetPlan()
		if plan != nil && (plan.GetClusterId() != held.GetClusterId() || !proto.Equal(plan.GetLineage(), held.GetLineage())) {
			return nil, exit.Refused("these nodes belong to different clusters; start the one that does not belong here with an empty directory",
				"the voters are initialised by different plans: cluster %s and cluster %s",
				plan.GetClusterId(), held.GetClusterId())
		}
		if plan == nil || plan.GetJoin() != nil {
			plan = held
		}
	}
	if plan == nil {
		return nil, nil
	}
	return plan, f.checkSame(plan)
}

// checkSame checks that a committed plan matches the request.
func (f *flow) checkSame(plan *quorumv1.Plan) error {
	const fix = "nothing was changed; to change the voters of a running quorum, use `skiff quorum apply`"
	if id := f.opts.ClusterID; id != "" && id != plan.GetClusterId() {
		return exit.Refused(fix, "the quorum is initialised with cluster id %s, not %s", plan.GetClusterId(), id)
	}
	if err := f.checkSameSource(plan); err != nil {
		return err
	}
	if f.done() && slices.ContainsFunc(f.voters, f.seesWantedVoters) {
		return nil
	}
	if plan.GetJoin() != nil {
		return exit.Refused(fix, "the quorum is initialised, and its voters are not %s", f.describeWanted())
	}
	if have, want := describeVoters(plan), f.describeWanted(); have != want {
		return exit.Refused(fix, "the quorum is initialised with voters %s, not %s", have, want)
	}
	for _, v := range plan.GetVoters() {
		found := f.status[v.GetNodeId()].GetDirectoryId()
		if !bytes.Equal(found, v.GetDirectoryId()) {
			return exit.Refused(transport.LostDisk(v.GetNodeId()),
				"the quorum was initialised with directory %s of node %d, which now has directory %s: its disk was wiped or replaced",
				uuidText(v.GetDirectoryId()), v.GetNodeId(), uuidText(found))
		}
	}
	// This comes last, because a node that has lost its disk after a complete restore is also not formatted.
	if f.restore == nil && plan.GetSnapshot() != nil && !f.done() {
		return exit.Refused("repeat the interrupted `skiff snapshot restore` or `skiff quorum recover` to resume it",
			"a recovery or a restore of cluster %s is committed on only some of the voters", plan.GetClusterId())
	}
	return nil
}

// seesWantedVoters reports whether v's Raft configuration has exactly the requested directories. After a membership
// change, the voters in the plan are outdated.
func (f *flow) seesWantedVoters(v Voter) bool {
	current := f.status[v.NodeID].GetVoters()
	return len(current) == len(f.voters) && !slices.ContainsFunc(current, func(c *quorumv1.Voter) bool {
		return !bytes.Equal(c.GetDirectoryId(), f.status[c.GetNodeId()].GetDirectoryId())
	})
}

// checkSameSource checks that a committed plan starts from the requested snapshot, if there is one.
func (f *flow) checkSameSource(plan *quorumv1.Plan) error {
	if f.restore == nil {
		return nil
	}
	if other := f.restore.differs(plan); other != "" {
		return exit.Refused("nothing was changed. To restore anyway: stop these nodes, move their data directories away, start them with empty directories, and repeat the command with --witness for each old directory",
			"the voters are already initialised as cluster %s, by %s", plan.GetClusterId(), other)
	}
	// This build may encode the snapshot differently. That is harmless, because every voter already has the plan's
	// copy.
	_, err := f.restore.adopt(plan)
	return err
}

func describeVoters(plan *quorumv1.Plan) string {
	voters := slices.Clone(plan.GetVoters())
	slices.SortFunc(voters, func(a, b *quorumv1.Voter) int { return int(a.GetNodeId()) - int(b.GetNodeId()) })
	var b bytes.Buffer
	for i, v := range voters {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "%d@%s", v.GetNodeId(), v.GetAddress())
	}
	return b.String()
}

func (f *flow) describeWanted() string {
	return describeVoters(&quorumv1.Plan{Voters: f.wantedVoters()})
}

// wantedVoters returns the requested voters with their current directory ids.
func (f *flow) wantedVoters() []*quorumv1.Voter {
	out := make([]*quorumv1.Voter, len(f.voters))
	for i, v := range f.voters {
		out[i] = &quorumv1.Voter{NodeId: v.NodeID, DirectoryId: f.status[v.NodeID].GetDirectoryId(), Address: v.Address}
	}
	return out
}

// wanted reports whether plan matches the request.
func (f *flow) wanted(plan *quorumv1.Plan) bool {
	if id := f.opts.ClusterID; id != "" && id != plan.GetClusterId() {
		return false
	}
	if f.restore == nil && plan.GetSnapshot() != nil || f.restore != nil && f.restore.differs(plan) != "" {
		return false
	}
	return f.hasWantedLevel(plan) &&
		slices.EqualFunc(plan.GetVoters(), f.wantedVoters(), func(a, b *quorumv1.Voter) bool { return proto.Equal(a, b) })
}

// preparedPlan returns the matching plan that the most voters have prepared, or nil. For a restore, this build must
// also produce the same snapshot bytes, because it may have to upload them to the remaining voters.
func (f *flow) preparedPlan() (*quorumv1.Plan, error) {
	plan := f.mostPrepared()
	if plan == nil || f.restore == nil {
		return plan, nil
	}
	same, err := f.restore.adopt(plan)
	if err != nil || !same {
		return nil, err
	}
	return plan, nil
}

func (f *flow) mostPrepared() *quorumv1.Plan {
	var best *quorumv1.Plan
	held := map[string]int{}
	for _, v := range f.voters {
		plan := f.status[v.NodeID].GetPlan()
		if plan == nil || !f.wanted(plan) {
			continue
		}
		key := string(plan.GetPlanId())
		held[key]++
		if best == nil || held[key] > held[string(best.GetPlanId())] {
			best = plan
		}
	}
	return best
}

// checkReplaceable checks that other prepared plans can be overwritten.
func (f *flow) checkReplaceable(ctx context.Context) error {
	seen := map[string]bool{}
	for _, v := range f.voters {
		plan := f.status[v.NodeID].GetPlan()
		if plan == nil || f.wanted(plan) || seen[string(plan.GetPlanId())] {
			continue
		}
		seen[string(plan.GetPlanId())] = true
		if err := f.checkUncommitted(ctx, plan, false); err != nil {
			return err
		}
		f.opts.Progress(fmt.Sprintf("replacing the plan for voters %s, which was prepared and not committed",
			describeVoters(plan)))
	}
	return nil
}

// checkUncommitted checks that a prepared plan can be dropped. It may be committed on nodes outside this request. A
// majority of its voters must confirm that they have not committed it, or two quorums could form.
//
// For an init or a restore, only the directories in the plan can confirm. A recovery (inPlace) expects lost disks, and
// voters that are formatted because they still belong to the old quorum.
func (f *flow) checkUncommitted(ctx context.Context, plan *quorumv1.Plan, inPlace bool) error {
	otherwise, start := ", or start the nodes with empty directories", "start the other voters of that plan, complete it, or start the nodes with empty directories"
	if inPlace {
		otherwise, start = "", "start those voters, with empty directories if their disks are lost"
	}
	free := 0
	for _, v := range plan.GetVoters() {
		s, err := f.nodes.status(ctx, v.GetAddress())
		if err != nil {
			continue // this voter's state is unknown
		}
		same := bytes.Equal(s.GetDirectoryId(), v.GetDirectoryId())
		committed := same && s.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED
		if inPlace {
			same, committed = s.GetNodeId() == v.GetNodeId(), holds(s, plan, quorumv1.NodeState_NODE_STATE_FORMATTED)
		}
		if committed {
			return exit.Refused("nothing was changed; complete it by repeating its command with --voters "+
				describeVoters(plan)+otherwise,
				"node %d at %s has already committed plan %s", v.GetNodeId(), v.GetAddress(), uuidText(s.GetPlan().GetPlanId()))
		}
		if same {
			free++
		}
	}
	if free <= len(plan.GetVoters())/2 {
		return exit.Refused("nothing was changed; "+start,
			"an earlier plan with voters %s may have been committed: only %d of %d of them report it as uncommitted",
			describeVoters(plan), free, len(plan.GetVoters()))
	}
	return nil
}

func (f *flow) newPlan() (*quorumv1.Plan, error) {
	clusterID := f.opts.ClusterID
	switch {
	case clusterID != "":
		if _, err := fsm.ParseUUID(clusterID); err != nil {
			return nil, fmt.Errorf("cluster id: %w", err)
		}
	case f.restore != nil && f.restore.Replace:
		clusterID = f.restore.Image.ClusterID()
	default:
		clusterID = fsm.RandomUUID(rand.Reader).String()
	}
	plan := &quorumv1.Plan{
		PlanId:    fsm.RandomUUID(rand.Reader).Bytes(),
		ClusterId: clusterID,
		Lineage:   &metadatav1.LineageID{Number: 1, Uuid: fsm.RandomUUID(rand.Reader).Bytes()},
		Voters:    f.wantedVoters(),
	}
	if err := f.setLevel(plan); err != nil {
		return nil, err
	}
	if f.restore == nil {
		return plan, nil
	}
	if err := f.refuseDeniedVoters(); err != nil {
		return nil, err
	}
	params := f.restore.known
	params.ClusterID, params.UUID = clusterID, fsm.UUID(plan.GetLineage().GetUuid())
	plan.Lineage.Number = params.Number
	if err := f.restore.buildFirstImage(params); err != nil {
		return nil, err
	}
	plan.Snapshot = f.restore.snapshot
	return plan, nil
}

func uuidText(raw []byte) string {
	u, err := fsm.UUIDFromBytes(raw)
	if err != nil {
		return fmt.Sprintf("% x", raw)
	}
	return u.String()
}
