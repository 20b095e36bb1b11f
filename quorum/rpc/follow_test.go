package rpc

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestCourseByPosition(t *testing.T) {
	own, ancestor := fsm.LineageID{Number: 3, UUID: fsm.UUID{3}}, fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{9}.String(), Lineage: own.Proto(), NextMetadataOffset: 100,
		Ancestors: []*metadatav1.LineageAncestor{{Uuid: ancestor.UUID.Bytes(), ForkOffset: 50}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		at   position
		want followMode
	}{
		"no lineage yet":             {position{}, modeSnapshot},
		"behind":                     {position{own, 7}, modeStream},
		"caught up":                  {position{own, 100}, modeStream},
		"ahead":                      {position{own, 101}, modeWait},
		"of an ancestor":             {position{ancestor, 40}, modeSnapshot},
		"of an ancestor, far":        {position{ancestor, 4000}, modeSnapshot},
		"of a stranger":              {position{fsm.LineageID{Number: 2, UUID: fsm.UUID{2}}, 7}, modeReject},
		"of a descendant":            {position{fsm.LineageID{Number: 4, UUID: fsm.UUID{4}}, 7}, modeReject},
		"same number, other restore": {position{fsm.LineageID{Number: 3, UUID: fsm.UUID{4}}, 7}, modeReject},
	} {
		if got := chooseMode(img, tc.at); got != tc.want {
			t.Errorf("%s: course %d, want %d", name, got, tc.want)
		}
	}
}
