package bootstrap

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/leveltest"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestInitChoosesALevelThatEveryVoterSupports(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	for name, tc := range map[string]struct {
		// reported is the newest level in the status of node 102.
		reported, requested, want int32
		refused                   bool
	}{
		"equal builds":           {reported: 5, want: 5},
		"a requested level":      {reported: 5, requested: 4, want: 4},
		"a voter of level 4":     {reported: 4, want: 4},
		"more than it supports":  {reported: 4, requested: 5, refused: true},
		"a development build":    {reported: 3, refused: true},
		"the same, on a request": {reported: 3, requested: 4, refused: true},
	} {
		f, plan := newFlow([]Voter{{NodeID: 101}, {NodeID: 102}}, Options{Level: tc.requested}), &quorumv1.Plan{}
		f.status[101], f.status[102] = &quorumv1.StatusResponse{NewestLevel: 5}, &quorumv1.StatusResponse{NewestLevel: tc.reported}
		err := f.setLevel(plan)
		refused := err != nil
		if refused != tc.refused || refused && !strings.Contains(err.Error(), "node 102") || plan.GetLevel() != tc.want {
			t.Errorf("%s: level %d, error %v", name, plan.GetLevel(), err)
		}
	}
}
