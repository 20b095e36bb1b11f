package recovery

import (
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

var sighting = &Sighting{ClusterID: "c", Broker: 7, Controller: 2}

// checkRefusal checks that err is nil if want is empty, and otherwise a refusal with that text in its cause or fix.
func checkRefusal(t *testing.T, name string, err error, want string) {
	t.Helper()
	refused, ok := exit.AsRefused(err)
	if want == "" && err != nil || want != "" && (!ok || !strings.Contains(refused.Cause+refused.Fix, want)) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

// oldNodes returns the statuses of members of a quorum of three that has no leader.
func oldNodes(ids ...int32) (list []*quorumv1.StatusResponse) {
	for _, id := range ids {
		list = append(list, &quorumv1.StatusResponse{
			NodeId: id, DirectoryId: []byte{byte(id)}, State: quorumv1.NodeState_NODE_STATE_FORMATTED, LeaderId: -1,
			Plan: &quorumv1.Plan{PlanId: []byte("old")}, Lineage: firstLineage.Proto(),
			Voters: []*quorumv1.Voter{
				{NodeId: 1, DirectoryId: []byte{1}}, {NodeId: 2, DirectoryId: []byte{2}}, {NodeId: 3, DirectoryId: []byte{3}},
			},
		})
	}
	return list
}

func TestRulesOfARestore(t *testing.T) {
	type evidence = RestoreEvidence
	for name, test := range map[string]struct {
		change  func(*evidence)
		running []int32
		want    string
	}{
		"a majority runs":            {func(*evidence) {}, []int32{1, 3}, "--yes-end-the-running-quorum"},
		"silent nodes are stopped":   {func(e *evidence) { e.Nodes = oldNodes(1) }, nil, ""},
		"a broker sees a controller": {func(e *evidence) { e.Nodes, e.Sighting = nil, sighting }, nil, "broker 7 reports"},
		"the operator permits it":    {func(e *evidence) { e.EndRunning, e.Sighting = true, sighting }, []int32{1, 3}, ""},
		"the permission comes late": {func(e *evidence) {
			e.EndRunning, e.Committed = true, true
		}, []int32{1, 3}, "To keep the old quorum"},
		"the plan has the permission": {func(e *evidence) { e.Plan.Snapshot.EndsRunning, e.Committed = true, true }, []int32{1, 3}, ""},
		"a node has the new plan":     {func(e *evidence) { e.Nodes[0].Plan = e.Plan }, nil, ""},
		"a node has another lineage":  {func(e *evidence) { e.Nodes[0].Lineage = nil }, nil, ""},
	} {
		e := evidence{Plan: &quorumv1.Plan{PlanId: []byte("new"), Snapshot: &quorumv1.PlanSnapshot{}}, Nodes: oldNodes(3, 1)}
		test.change(&e)
		running, err := CheckRestore(e)
		if checkRefusal(t, name, err, test.want); !slices.Equal(running, test.running) {
			t.Errorf("%s: nodes %v are running, want %v", name, running, test.running)
		}
	}
}

func TestRulesOfARecovery(t *testing.T) {
	add := func(e *Evidence, id int32) *Survivor {
		e.Survivors = append(e.Survivors, survivor(id, 5, 1, 2, 3))
		s := &e.Survivors[len(e.Survivors)-1]
		s.Leader, s.NewVoter = -1, id == 1
		return s
	}
	diverged := []*quorumv1.BrokerPosition{{BrokerId: 4, Lost: true}}
	for name, test := range map[string]struct {
		change func(*Evidence)
		want   string
	}{
		"the majority is lost":         {func(*Evidence) {}, ""},
		"a node has a leader":          {func(e *Evidence) { e.Survivors[0].Leader = 2 }, "node 2 is the leader"},
		"two nodes can elect":          {func(e *Evidence) { add(e, 2) }, "nodes 1, 2 can elect"},
		"one has another lineage":      {func(e *Evidence) { add(e, 2).Lineage = firstLineage }, ""},
		"an interrupted recovery":      {func(e *Evidence) { add(e, 2).Interrupted = true }, "--abandon"},
		"a second quorum would remain": {func(e *Evidence) { add(e, 2); add(e, 3); e.RolledBack = true }, "nodes 2, 3 would keep running"},
		"an unreported rollback":       {func(e *Evidence) { e.Survivors[0].Brokers = diverged }, "broker 4 and node 1"},
		"a reported rollback":          {func(e *Evidence) { s := add(e, 2); s.Leader, s.Brokers, e.RolledBack = 2, diverged, true }, ""},
		"a broker sees a controller":   {func(e *Evidence) { e.Sighting, e.Lost = sighting, nil }, "broker 7 reports"},
		"a stopped member":             {func(e *Evidence) { e.Lost = []int32{3} }, "--lost 2,3"},
		"a silent member":              {func(e *Evidence) { e.Lost = []int32{2} }, "--lost 2,3"},
	} {
		e := Evidence{
			Responses: map[string]Response{"closed": {Refused: true}}, Lost: []int32{2, 3},
			Members: []Member{{
				NodeID: 2, Directory: fsm.UUID{2}, Addresses: []string{"closed"},
			}, {NodeID: 3, Directory: fsm.UUID{3}, Addresses: []string{"silent"}}},
		}
		add(&e, 1)
		test.change(&e)
		unreachable, err := CheckRecovery(e)
		if checkRefusal(t, name, err, test.want); err == nil && !slices.Equal(unreachable, []int32{3}) {
			t.Errorf("%s: members %v are unreachable, want 3", name, unreachable)
		}
	}
}

func TestRulesOfAResumedRecovery(t *testing.T) {
	nodes := oldNodes(1, 2)
	checkRefusal(t, "no leader", CheckResume(nodes, nil), "")
	checkRefusal(t, "a broker sees a controller", CheckResume(nodes, sighting), "broker 7 reports")
	nodes[1].LeaderId = 3
	checkRefusal(t, "a node has a leader", CheckResume(nodes, nil), "the old quorum works again")
}
