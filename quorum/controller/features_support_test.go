package controller

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/leveltest"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestWhoMustSupportAnUpgrade(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	w := newWorld(t)
	for id, features := range map[int32][]fsm.Feature{101: fsm.Supported(), 102: nil, 109: nil} {
		commit(w, RegisterController(w.img, w.env, &metadatav1.ControllerRegistered{
			NodeId: id, DirectoryId: fsm.UUID{byte(id)}.Bytes(),
			IncarnationId: fsm.UUID{1}.Bytes(), Features: fsm.FeaturesProto(features),
			Listeners: []*metadatav1.Listener{{Name: "CONTROLLER", Host: "c", Port: 9093}},
		}), nil)
	}
	up := func(id int32) Voter { return Voter{ID: id, Directory: fsm.UUID{byte(id)}} }
	check := func(voters []Voter, want string) {
		t.Helper()
		w.env.Voters = voters
		got := w.env.obstacles(w.img, FeatureName, fsm.NewestLevel)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("voters %v: got %q, want %q", voters, got, want)
		}
	}
	check([]Voter{up(101)}, "") // 102 and 109 have left
	check([]Voter{up(101), up(102), up(103)}, "(upgrade or replace it); quorum node 103 has not registered")
	check([]Voter{{ID: 101, Directory: fsm.UUID{7}}}, "quorum node 101 has not registered")

	w.fold(w.env.batches(w.img, nil, []*metadatav1.Record{{Kind: &metadatav1.Record_QuorumVoter{
		QuorumVoter: &metadatav1.QuorumVoter{NodeId: 101, DirectoryId: up(101).Directory.Bytes(), Address: "c:9093"},
	}}})[0])
	check([]Voter{up(101)}, "")
	check([]Voter{up(101), {ID: 101, Directory: fsm.UUID{7}}}, "quorum node 101 is being added, replaced or removed")
}

func TestDryRunWarnsThatALevelIsForEver(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	up := &controllerv1.FeatureUpdate{
		Name: FeatureName, Level: fsm.NewestLevel, Type: controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE,
	}
	got := valuesOf(newWorld(t), UpdateFeatures,
		&controllerv1.UpdateFeaturesRequest{Updates: []*controllerv1.FeatureUpdate{up}})
	if len(got) != 2 || got[0] != "feature skiff.version: level 4 -> level 5" ||
		!strings.Contains(got[1], "cannot be downgraded") {
		t.Errorf("got %q", got)
	}
}
