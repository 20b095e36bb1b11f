package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

var firstLineage = fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}

func broker(id int32, applied Position) Witness {
	return Witness{Name: fmt.Sprintf("broker %d", id), BrokerID: id, ClusterID: "c", Lineage: firstLineage, Committed: applied}
}

// disk returns a quorum disk. Each position of tail is the end of one batch.
func disk(name string, committed Position, tail ...Position) Witness {
	w := Witness{Name: name, BrokerID: NoBroker, ClusterID: "c", Lineage: firstLineage, Committed: committed}
	for _, end := range tail {
		w.Tail = append(w.Tail, Change{
			Range: Range{w.End().Next, end.Next}, Epoch: end.Epoch, Time: time.UnixMilli(2000).UTC(),
			Principal: "User:ana", Request: "CreateTopics", Description: "topic t was created",
		})
	}
	w.Log = &Log{LastTerm: uint64(w.End().Epoch), LastIndex: uint64(w.End().Next)}
	return w
}

func stopped(w Witness) Witness { w.Unusable = "it has stopped"; return w }

func heard(w Witness, p Position) Witness {
	w.Announced, w.VerifiedMs, w.Intact = p, 1500, true
	return w
}

func inLineage(w Witness, number uint64, uuid byte) Witness {
	w.Lineage = fsm.LineageID{Number: number, UUID: fsm.UUID{uuid}}
	return w
}

func mustChoose(t *testing.T, witnesses ...Witness) *Choice {
	t.Helper()
	c, err := Choose(witnesses)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestChoose(t *testing.T) {
	type at = Position
	a := disk("a", at{2, 10}, at{2, 12}, at{3, 13})
	for _, test := range []struct {
		name               string
		other              Witness
		source             string
		proved, end, known int64
	}{
		{"an older broker proves nothing", broker(1, at{2, 8}), "a", 10, 13, 10},
		{"a broker proves a part of the tail", broker(1, at{2, 12}), "a", 12, 13, 12},
		{"a broker proves the whole tail", broker(1, at{3, 13}), "a", 13, 13, 13},
		{"a beat proves the tail", heard(broker(1, at{2, 8}), at{3, 13}), "a", 13, 13, 13},
		{"a broker is ahead", broker(1, at{3, 20}), "broker 1", 20, 20, 20},
		{"a shorter copy has overwritten the tail", broker(1, at{4, 11}), "broker 1", 11, 11, 11},
		{"a stopped broker of the same epoch proves the tail", stopped(broker(1, at{3, 20})), "a", 13, 13, 20},
		{"a stopped broker of a later epoch cuts the tail", stopped(broker(1, at{4, 20})), "a", 10, 10, 20},
		{"an earlier epoch continued beyond the last claim", stopped(broker(1, at{2, 20})), "a", 12, 12, 20},
		{"a beat is ahead of all copies", heard(broker(1, at{3, 15}), at{3, 20}), "broker 1", 15, 15, 20},
		{"the later term wins over the longer log", disk("b", at{2, 10}, at{4, 11}), "b", 10, 11, 10},
		{"a newer lineage wins", inLineage(broker(1, at{1, 5}), 2, 2), "broker 1", 5, 5, 5},
	} {
		for _, c := range []*Choice{mustChoose(t, a, test.other), mustChoose(t, test.other, a)} {
			if c.Source.Name != test.source || c.Proved.Next != test.proved || c.End.Next != test.end || c.Known != test.known {
				t.Errorf("%s: source %s, proved %d, end %d, known %d", test.name, c.Source.Name, c.Proved.Next, c.End.Next, c.Known)
			}
		}
	}
}

func TestChooseFails(t *testing.T) {
	b := broker(1, Position{2, 8})
	for want, witnesses := range map[string][]Witness{
		"no usable copy":     {stopped(inLineage(b, 2, 2)), b},
		"broker 1 has the":   {stopped(inLineage(b, 2, 2)), broker(2, Position{2, 8})},
		"was found":          nil,
		"different restore":  {inLineage(b, 2, 2), inLineage(b, 2, 3)},
		"belongs to cluster": {b, {ClusterID: "other"}},
	} {
		if _, err := Choose(witnesses); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestEmptyLearnerAndDivergedDiskAreNeverChosen(t *testing.T) {
	for _, d := range []*quorumv1.DiskSummary{{LastTerm: 0}, {LastTerm: 2, Faulty: true}} {
		d.Lineage = firstLineage.Proto()
		if w, err := FromDisk("a", d); err != nil || w.Unusable == "" {
			t.Errorf("%v: %+v, %v", d, w, err)
		}
	}
}

func TestMisses(t *testing.T) {
	a := disk("a", Position{2, 10}, Position{2, 12})
	for i, test := range []struct {
		later Witness
		want  bool
	}{
		{broker(1, Position{2, 10}), false},
		{broker(1, Position{2, 12}), false},
		{broker(1, Position{2, 13}), true},
		{broker(1, Position{3, 11}), true},
		{stopped(broker(1, Position{3, 11})), true},
		{disk("b", Position{2, 10}, Position{2, 12}, Position{3, 13}), true},
	} {
		if got := mustChoose(t, a).Misses(mustChoose(t, a, test.later)); got != test.want {
			t.Errorf("case %d: got %t", i, got)
		}
	}
}

func TestReportText(t *testing.T) {
	a, b := disk("node 101", Position{2, 10}, Position{2, 12}), heard(broker(1, Position{2, 10}), Position{2, 10})
	complete, incomplete := mustChoose(t, a, b).Report([]int32{1}), mustChoose(t,
		a, stopped(broker(2, Position{3, 11}))).Report([]int32{1, 2})
	const want = `source     node 101 (cluster c, lineage 1/AQAAAAAAAAAAAAAAAAAAAA)
kept       all metadata offsets up to 9; committed according to node 101, broker 1
uncertain  offsets 10 to 11: possibly never acknowledged, but in effect after the recovery
             offsets 10 to 11, 1970-01-01 00:00:02.000 UTC, CreateTopics by User:ana: topic t was created
lost       no committed change that a witness has seen is missing
unknown    offset 12 and later, if the lost nodes had any
           no such change was acknowledged before 1970-01-01 00:00:01.500 UTC
           no broker has them; only this tool, or a Kafka request that waited for its full timeout, may have reported them as done

source     node 101 (cluster c, lineage 1/AQAAAAAAAAAAAAAAAAAAAA)
kept       all metadata offsets up to 9; committed according to node 101, broker 2
uncertain  none
lost       offset 10: committed according to broker 2, but in no available copy
unknown    offset 11 and later, if the lost nodes had any
           these brokers were not available and may have more: 1 2
warning    the copy of broker 2 cannot be used: it has stopped
`
	got := complete.String() + "\n" + incomplete.String()
	if got != want || !complete.Complete() || incomplete.Complete() {
		t.Errorf("got:\n%s", got)
	}
}

func TestReportListsTheNewestChanges(t *testing.T) {
	var tail []Position
	for i := range int64(changesMax + 2) {
		tail = append(tail, Position{2, 11 + i})
	}
	r := mustChoose(t, disk("a", Position{2, 10}, tail...)).Report(nil)
	if len(r.Uncertain.Changes) != changesMax || !strings.Contains(r.String(), "offsets 10 to 11: not listed") {
		t.Errorf("got:\n%s", r)
	}
}

// survivor returns a node whose configuration has the given members. A negative id is a learner.
func survivor(id int32, lastIndex uint64, members ...int32) Survivor {
	s := Survivor{NodeID: id, Directory: fsm.UUID{byte(id)}, Log: Log{LastTerm: 2, LastIndex: lastIndex}}
	for _, m := range members {
		s.Log.Members = append(s.Log.Members, Member{Directory: fsm.UUID{byte(max(m, -m))}, Voter: m > 0})
	}
	return s
}

func TestElectable(t *testing.T) {
	faulty := func(s Survivor) Survivor { s.Faulty = true; return s }
	for _, test := range []struct {
		name      string
		survivors []Survivor
		want      []int32
	}{
		{"one of one", []Survivor{survivor(1, 5, 1)}, []int32{1}},
		{"one of three", []Survivor{survivor(1, 5, 1, 2, 3)}, nil},
		{"two of three", []Survivor{survivor(3, 4, 1, 2, 3), survivor(1, 5, 1, 2, 3)}, []int32{1, 3}},
		{"two of four", []Survivor{survivor(1, 5, 1, 2, 3, 4), survivor(2, 5, 1, 2, 3, 4)}, nil},
		{"a voter and a learner", []Survivor{survivor(1, 5, 1, 2, 3, -4), survivor(4, 5, 1, 2, 3, -4)}, nil},
		{"an unfinished removal", []Survivor{survivor(1, 6, 1, 2), survivor(3, 5, 1, 2, 3)}, nil},
		{"a new voter that the other node has not heard of", []Survivor{survivor(1, 5, 1, 2, 3), survivor(4, 9, 1, 2, 4)}, []int32{1, 4}},
		{"a faulty node votes", []Survivor{faulty(survivor(1, 5, 1, 2, 3)), survivor(2, 5, 1, 2, 3)}, []int32{1, 2}},
		{"only a faulty node can win", []Survivor{faulty(survivor(1, 6, 1, 2, 3)), survivor(2, 5, 1, 2, 3)}, nil},
	} {
		if got := Electable(test.survivors); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestFind(t *testing.T) {
	responses := map[string]Response{
		"closed": {Refused: true}, "empty": {NodeID: 1, Directory: fsm.UUID{9}}, "other": {NodeID: 2, Directory: fsm.UUID{2}},
	}
	for addresses, want := range map[string]Finding{
		"": Unreachable, "silent": Unreachable, "closed": Stopped, "other": Stopped,
		"empty": Replaced, "empty closed": Replaced, "empty silent": Unreachable,
	} {
		got := Find(Member{NodeID: 1, Directory: fsm.UUID{1}, Addresses: strings.Fields(addresses)}, responses)
		if got != want {
			t.Errorf("%q: got %d, want %d", addresses, got, want)
		}
	}
	if got := Find(Member{NodeID: 2, Directory: fsm.UUID{2}, Addresses: []string{"silent"}}, responses); got != Alive {
		t.Errorf("a member at a new address: got %d", got)
	}
}

func TestLacks(t *testing.T) {
	for q, want := range map[Position]bool{
		{5, 110}: false, {5, 101}: false, {4, 100}: false, {5, 111}: true, {4, 101}: true, {6, 90}: true,
	} {
		if got := (Position{5, 110}).Lacks(q, 100); got != want {
			t.Errorf("%v: got %t", q, got)
		}
	}
}
