package bootstrap

import (
	"strings"
	"testing"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestInitChoosesALevelThatEveryVoterSupports(t *testing.T) {
	for name, tc := range map[string]struct {
		// reported is the newest level in the status of node 102. A build of level 1 reports none.
		reported, requested, want int32
		refused                   bool
	}{
		"equal builds":           {reported: 3, want: 3},
		"a requested level":      {reported: 3, requested: 2, want: 2},
		"a voter of level 2":     {reported: 2, want: 2},
		"more than it supports":  {reported: 2, requested: 3, refused: true},
		"a voter of level 1":     {refused: true},
		"the same, on a request": {requested: 1, refused: true},
	} {
		f, plan := newFlow([]Voter{{NodeID: 101}, {NodeID: 102}}, Options{Level: tc.requested}), &quorumv1.Plan{}
		f.status[101], f.status[102] = &quorumv1.StatusResponse{NewestLevel: 3}, &quorumv1.StatusResponse{NewestLevel: tc.reported}
		err := f.setLevel(plan)
		if refused := err != nil; refused != tc.refused || refused && !strings.Contains(err.Error(), "node 102") || plan.GetLevel() != tc.want {
			t.Errorf("%s: level %d, error %v", name, plan.GetLevel(), err)
		}
	}
}
