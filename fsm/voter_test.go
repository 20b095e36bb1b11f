package fsm

import (
	"slices"
	"strings"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func parseVoter(f fields) record {
	v := QuorumVoter{ID: f.int32("node", 0), Address: f.text("address", "")}
	if f.has("directory") {
		v.DirectoryID = uuid(f.int("directory", 0))
	}
	return v.Record()
}

func voterWorld(t *testing.T) *world {
	w := newWorld(t)
	w.claim(101, 1)
	return w
}

func TestOnlyARemovalDeletesTheRegistration(t *testing.T) {
	w := voterWorld(t)
	w.fold(parseRecord(t, "controller node=103 incarnation=5"),
		parseRecord(t, "voter node=103 directory=7 address=c4:9093"))
	if _, ok := w.img.Controller(103); !ok {
		t.Error("a replacement deleted the registration")
	}
	before := w.img
	w.fold(parseRecord(t, "voter node=103"))
	mustBeSound(t, w.img)
	if _, ok := w.img.Controller(103); ok {
		t.Error("a removal kept the registration")
	}
	for _, d := range []*Delta{w.last.Delta, Diff(before, w.img)} {
		if want := []int32{103}; !slices.Equal(d.Voters, want) || !slices.Equal(d.Controllers, want) {
			t.Errorf("delta has voters %v and controllers %v", d.Voters, d.Controllers)
		}
	}
	if w.restore(2); w.img.NumQuorumVoters() != 0 {
		t.Error("a restore kept the targets of the old quorum")
	}
}

func TestInvalidQuorumVotersDoNotFold(t *testing.T) {
	w := voterWorld(t)
	var all []record
	for id := range int32(MaxQuorumVoters) {
		all = append(all, (&QuorumVoter{ID: id}).Record())
	}
	w.fold(all...)
	for name, r := range map[string]*metadatav1.QuorumVoter{
		"one too many":    {NodeId: MaxQuorumVoters},
		"negative id":     {NodeId: -1},
		"no address":      {DirectoryId: uuid(1).Bytes()},
		"no directory":    {Address: "c:1"},
		"short directory": {DirectoryId: []byte{1}, Address: "c:1"},
		"long address":    {DirectoryId: uuid(1).Bytes(), Address: strings.Repeat("a", maxStringBytes+1)},
	} {
		got := Apply(w.img, w.entry(&metadatav1.Record{Kind: &metadatav1.Record_QuorumVoter{QuorumVoter: r}}))
		if got.Outcome != Broken {
			t.Errorf("%s: %v", name, got.Outcome)
		}
	}
}
