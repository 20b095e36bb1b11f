package controller

import (
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestWhoMustSupportAnUpgrade(t *testing.T) {
	w := newWorld(t)
	w.liveness.Reset(w.img, w.start)
	w.env.Now = w.start.Add(time.Hour)
	for id, features := range map[int32][]fsm.Feature{101: fsm.Supported(), 102: nil, 109: nil} {
		commit(w, RegisterController(w.img, w.env, &metadatav1.ControllerRegistered{
			NodeId: id, DirectoryId: fsm.UUID{byte(id)}.Bytes(), IncarnationId: fsm.UUID{1}.Bytes(), Features: fsm.FeaturesProto(features),
			Listeners: []*metadatav1.Listener{{Name: "CONTROLLER", Host: "c", Port: 9093}},
		}), nil)
	}
	up := func(id int32) Voter { return Voter{ID: id, Directory: fsm.UUID{byte(id)}} }
	down := func(id int32, d time.Duration) Voter { v := up(id); v.UnreachableSince = w.env.Now.Add(-d); return v }
	check := func(voters []Voter, without []int32, want string) {
		t.Helper()
		w.env.Voters = voters
		if got := w.env.obstacles(w.img, FeatureName, fsm.NewestLevel, without); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("voters %v without %v: got %q, want %q", voters, without, got, want)
		}
	}
	check([]Voter{up(101)}, nil, "") // 102 and 109 have left
	check([]Voter{up(101), up(102), up(103)}, nil, "(upgrade it); quorum node 103 has not registered")
	check([]Voter{{ID: 101, Directory: fsm.UUID{7}}}, nil, "quorum node 101 has not registered")
	check([]Voter{up(101), down(102, time.Minute)}, nil, "or pass --without 102: it has been unreachable for 1m0s")
	check([]Voter{up(101), down(102, time.Minute), down(103, time.Minute)}, []int32{102, 103}, "")
	check([]Voter{up(101), down(102, 59*time.Second)}, []int32{102}, "102 cannot be left out")
	check([]Voter{up(101), up(102)}, []int32{102}, "102 cannot be left out")
	check([]Voter{up(101)}, []int32{1}, "it is not a voter")

	w.liveness.Reset(w.img, w.env.Now)
	check([]Voter{up(101), down(102, time.Hour)}, []int32{102}, "unreachable for 0s")

	w.fold(w.env.batches(w.img, nil, []*metadatav1.Record{{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: FeatureName, Level: fsm.Level2}}}})[0])
	w.fold(w.env.batches(w.img, nil, []*metadatav1.Record{{Kind: &metadatav1.Record_QuorumVoter{
		QuorumVoter: &metadatav1.QuorumVoter{NodeId: 101, DirectoryId: up(101).Directory.Bytes(), Address: "c:9093"},
	}}})[0])
	check([]Voter{up(101)}, nil, "")
	check([]Voter{up(101), {ID: 101, Directory: fsm.UUID{7}}}, nil, "quorum node 101 is being added, replaced or removed")
}
