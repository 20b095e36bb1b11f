package voters

import (
	"errors"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestApplyInitialisesOnlyWhenNoNodeCanHaveTheMetadata(t *testing.T) {
	const formatted = quorumv1.NodeState_NODE_STATE_FORMATTED
	nodes := map[string]inspect.NodeResponse{
		"empty":     {Status: &quorumv1.StatusResponse{}},
		"down":      {Err: errors.New("connection refused")},
		"member":    {Status: &quorumv1.StatusResponse{State: formatted, Plan: &quorumv1.Plan{ClusterId: "X"}}},
		"foreign":   {Status: &quorumv1.StatusResponse{State: formatted, Plan: &quorumv1.Plan{ClusterId: "Y"}}},
		"prepared":  {Status: &quorumv1.StatusResponse{Plan: &quorumv1.Plan{ClusterId: "X"}}},
		"joining":   {Status: &quorumv1.StatusResponse{Plan: &quorumv1.Plan{ClusterId: "X", Join: &quorumv1.PlanJoin{}}}},
		"restoring": {Status: &quorumv1.StatusResponse{Plan: &quorumv1.Plan{Snapshot: &quorumv1.PlanSnapshot{}}}},
	}
	for list, want := range map[string]string{
		"empty empty": "init", "member prepared": "init", "empty down": "wait", "empty down member": "change",
		"empty joining": "change", "member foreign": "refuse", "empty restoring": "refuse",
	} {
		var results []inspect.NodeResponse
		for name := range strings.FieldsSeq(list) {
			results = append(results, nodes[name])
		}
		got := "init"
		switch running, silent, err := classifyNodes(results, ""); {
		case err != nil:
			got = "refuse"
		case running:
			got = "change"
		case len(silent) > 0:
			got = "wait"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", list, got, want)
		}
	}
}
