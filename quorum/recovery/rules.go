package recovery

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// FixNoRecovery is the next step if the old quorum still works.
	FixNoRecovery = "nothing was changed; run `skiff doctor`. To replace a lost disk, use `skiff quorum replace`"
	// fixReturned is the next step if the old quorum works while a restore or a recovery is partly committed.
	fixReturned = "nothing was changed. To keep the old quorum, start the nodes of --voters with empty directories and run `skiff doctor`; " +
		"to drop its newer changes, stop its nodes and repeat the command"
)

// Sighting is a broker that reaches an active controller of the old quorum.
type Sighting struct {
	ClusterID          string
	Broker, Controller int32
}

// Refusal returns the error for the sighting, or nil if s is nil.
func (s *Sighting) Refusal(fix string) error {
	if s == nil {
		return nil
	}
	return exit.Refused(fix, "a quorum of cluster %s is running: broker %d reports that node %d is the active controller",
		s.ClusterID, s.Broker, s.Controller)
}

// RestoreEvidence is what a restore has found of the quorum that it replaces.
type RestoreEvidence struct {
	// Plan is the restore's plan. Committed is true if a voter has committed it.
	Plan      *quorumv1.Plan
	Committed bool
	// EndRunning is true if the operator has passed --yes-end-the-running-quorum.
	EndRunning bool
	// Nodes holds the responses of the cluster's nodes.
	Nodes    []*quorumv1.StatusResponse
	Sighting *Sighting
}

// Permitted reports whether the restore may stop a running quorum. The old nodes read that permission from the plan,
// which cannot change once it is committed.
func (e *RestoreEvidence) Permitted() bool {
	if e.Committed {
		return e.Plan.GetSnapshot().GetEndsRunning()
	}
	return e.EndRunning
}

// CheckRestore refuses to replace a quorum that still runs, because its nodes would stop permanently. A silent node
// counts as stopped. It returns the voters that respond, if they are a majority.
func CheckRestore(e RestoreEvidence) (running []int32, err error) {
	running, voters := runningMajority(slices.DeleteFunc(slices.Clone(e.Nodes), func(s *quorumv1.StatusResponse) bool { return !IsOldMember(s, e.Plan) }))
	if e.Permitted() {
		return running, nil
	}
	if len(running) == 0 {
		return nil, e.Sighting.Refusal("nothing was changed; run `skiff doctor` on that broker's host")
	}
	fix := "nothing was changed. To replace one node's disk, run `skiff quorum replace`; " +
		"to stop the running quorum permanently, repeat the command with --yes-end-the-running-quorum"
	if e.Committed {
		fix = fixReturned
	}
	return running, exit.Refused(fix,
		"a quorum of cluster %s is running: %d of its %d voters answer (%s), and this restore would stop them permanently",
		e.Plan.GetClusterId(), len(running), voters, JoinIDs(running))
}

// Newer describes the copies that have metadata which the snapshot lacks. It also returns the running brokers that are
// not among the copies. A lineage with a lower number does not count, because an earlier restore has replaced it.
func Newer(snapshot *fsm.Image, copies []Witness, running []int32) (newer []string, silent []int32) {
	own, silent := snapshot.Lineage().ID, slices.Clone(running)
	for _, w := range copies {
		if w.ClusterID != snapshot.ClusterID() {
			continue
		}
		silent = slices.DeleteFunc(silent, func(id int32) bool { return id == w.BrokerID })
		if next := max(w.Committed.Next, w.Reached.Next); w.Lineage == own && next > snapshot.NextOffset() {
			newer = append(newer, fmt.Sprintf("%s has offset %d", w.Name, next-1))
		} else if w.Lineage != own && w.Lineage.Number >= own.Number {
			newer = append(newer, fmt.Sprintf("%s has lineage %s of another restore or recovery", w.Name, w.Lineage))
		}
	}
	slices.Sort(newer)
	return slices.Compact(newer), silent
}

// IsOldMember reports whether a node belongs to a quorum other than the one that plan creates.
func IsOldMember(s *quorumv1.StatusResponse, plan *quorumv1.Plan) bool {
	return s.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED &&
		!bytes.Equal(s.GetPlan().GetPlanId(), plan.GetPlanId())
}

// runningMajority looks for a member that has a majority of its voters among members, with its own lineage. It returns
// their ids and the number of voters, or zero values.
func runningMajority(members []*quorumv1.StatusResponse) ([]int32, int) {
	for _, s := range members {
		var ids []int32
		for _, v := range s.GetVoters() {
			if slices.ContainsFunc(members, func(m *quorumv1.StatusResponse) bool {
				return bytes.Equal(m.GetDirectoryId(), v.GetDirectoryId()) &&
					bytes.Equal(m.GetLineage().GetUuid(), s.GetLineage().GetUuid())
			}) {
				ids = append(ids, v.GetNodeId())
			}
		}
		if len(ids) > len(s.GetVoters())/2 {
			slices.Sort(ids)
			return ids, len(s.GetVoters())
		}
	}
	return nil, 0
}

// Evidence is what a recovery has found of the old quorum.
type Evidence struct {
	// Responses is keyed by address, and omits the addresses that did not respond.
	Responses map[string]Response
	Survivors []Survivor
	// RolledBack is true if a leader has reported that the quorum's disks were rolled back.
	RolledBack bool
	Sighting   *Sighting
	// Lineage and Members belong to the chosen copy.
	Lineage fsm.LineageID
	Members []Member
	// Lost holds the ids that the operator has passed with --lost.
	Lost []int32
}

// CheckNoLeader is the rule of CheckRecovery that needs no chosen copy. The leader may be out of the tool's reach.
func (e *Evidence) CheckNoLeader() error {
	for _, s := range e.Survivors {
		if s.Leader >= 0 && !e.RolledBack {
			return exit.Refused(FixNoRecovery,
				"the quorum has not lost its majority: node %d reports that node %d is the leader", s.NodeID, s.Leader)
		}
	}
	return nil
}

// CheckSurvivors is the part of CheckRecovery that needs no Sighting. Asking brokers that are down takes seconds each,
// so call it first.
func (e *Evidence) CheckSurvivors() error {
	if err := e.CheckNoLeader(); err != nil {
		return err
	}
	fix := FixNoRecovery
	for _, s := range e.Survivors {
		if s.Interrupted {
			fix = fmt.Sprintf("an interrupted recovery has stopped Raft on node %d; repeat the command with --abandon", s.NodeID)
		}
	}
	survivors := slices.DeleteFunc(slices.Clone(e.Survivors), func(s Survivor) bool { return s.Lineage != e.Lineage })
	if ids := Electable(survivors); ids != nil && !e.RolledBack {
		return exit.Refused(fix, "the quorum has not lost its majority: nodes %s can elect a leader", JoinIDs(ids))
	}
	ids := Electable(slices.DeleteFunc(slices.Clone(survivors), func(s Survivor) bool { return s.NewVoter }))
	if ids != nil { // possible only after a rollback
		return exit.Refused("nothing was changed; add them to --voters, or stop them and name them in --lost",
			"nodes %s would keep running as a second quorum", JoinIDs(ids))
	}
	// If no leader has reported the rollback, the highest offset does not identify the best copy.
	for _, s := range survivors {
		if i := slices.IndexFunc(s.Brokers, (*quorumv1.BrokerPosition).GetLost); i >= 0 && !e.RolledBack {
			return exit.Refused("nothing was changed. Choose one copy. To keep the node's metadata, stop the broker and wait 10 s. "+
				"To keep the broker's metadata, start the other quorum nodes and add them to --voters. "+
				"If their disks are lost, start this node with an empty directory instead, and stop the brokers that have followed it",
				"the quorum's disks were rolled back: broker %d and node %d have different committed records at the same offsets",
				s.Brokers[i].GetBrokerId(), s.NodeID)
		}
	}
	return nil
}

// CheckRecovery refuses unless all evidence, and the operator, agree that the old quorum cannot work. A silent member
// counts as lost only if the operator names it. It returns the members that did not respond at all.
func CheckRecovery(e Evidence) (unreachable []int32, err error) {
	if err := e.CheckSurvivors(); err != nil {
		return nil, err
	}
	if err := e.Sighting.Refusal(FixNoRecovery); err != nil {
		return nil, err
	}
	var missing []int32
	for _, m := range e.Members {
		found := Find(m, e.Responses)
		if found.NeedsOperator() {
			missing = append(missing, m.NodeID)
		}
		if found == Unreachable {
			unreachable = append(unreachable, m.NodeID)
		}
	}
	if slices.ContainsFunc(missing, func(id int32) bool { return !slices.Contains(e.Lost, id) }) {
		return nil, exit.Refused("nothing was changed. If their disks exist, start them. Only if you know that they are not running anywhere, add --lost "+strings.ReplaceAll(JoinIDs(missing), " ", ""),
			"these members do not respond: %s. They may be stopped, or still working behind a network partition; this command cannot tell", JoinIDs(missing))
	}
	return unreachable, nil
}

// CheckResume refuses to complete a partly committed recovery while the old quorum works. nodes holds the responses of
// the cluster's nodes. A silent node counts as stopped, because the operator has already named it in --lost.
func CheckResume(nodes []*quorumv1.StatusResponse, sighting *Sighting) error {
	for _, s := range nodes {
		if s.GetLeaderId() >= 0 {
			return exit.Refused(fixReturned, "the old quorum works again: node %d reports that node %d is the leader",
				s.GetNodeId(), s.GetLeaderId())
		}
	}
	return sighting.Refusal(fixReturned)
}

// JoinIDs formats node ids for a message, such as "101, 102".
func JoinIDs(ids []int32) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = strconv.Itoa(int(id))
	}
	return strings.Join(words, ", ")
}
