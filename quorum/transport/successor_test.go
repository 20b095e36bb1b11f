package transport

import (
	"bytes"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

// reborn returns the state of a node that was restored at the given offset.
func reborn(fork int64) Handshake {
	s := standing(1)
	s.Ancestors = []fsm.Ancestor{{UUID: fsm.UUID{77}, ForkOffset: 3}, {UUID: s.Lineage.UUID, ForkOffset: fork}}
	s.Lineage = fsm.LineageID{Number: 3, UUID: fsm.UUID{33}}
	return s
}

func TestAncestorsRoundTripUpToTheBound(t *testing.T) {
	s := reborn(40)
	for len(s.Ancestors) < ancestorsMax+3 {
		s.Ancestors = append(s.Ancestors,
			fsm.Ancestor{UUID: fsm.UUID{byte(len(s.Ancestors))}, ForkOffset: int64(len(s.Ancestors))})
	}
	p := Preamble{Handshake: s, From: one, To: two}
	got, err := ReadPreamble(bytes.NewReader(p.Encode()))
	if err != nil || !reflect.DeepEqual(got.Ancestors, s.Ancestors[3:]) {
		t.Fatalf("%+v, %v; want the newest %d", got.Ancestors, err, ancestorsMax)
	}
	a := Response{Handshake: got.Handshake, Result: LineageBehind, Self: two, Refusal: strings.Repeat("x", refusalBytesMax)}
	if got, err := ReadResponse(bytes.NewReader(a.Encode())); err != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("%+v, %v", got, err)
	}
}

// Another cluster, a sibling restore, and a restore that never had a controller do not count.
func TestOnlyAClaimedDescendantSupersedes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Handshake)
		want   bool
	}{
		"claimed descendant": {func(*Handshake) {}, true},
		"not claimed":        {func(s *Handshake) { s.Claimed = false }, false},
		"another cluster":    {func(s *Handshake) { s.ClusterID = fsm.UUID{5}.String() }, false},
		"no cluster":         {func(s *Handshake) { s.ClusterID = "" }, false},
		"twin":               {func(s *Handshake) { s.Ancestors = s.Ancestors[:1] }, false},
		"same number":        {func(s *Handshake) { s.Lineage.Number = 1 }, false},
		"the same lineage":   {func(s *Handshake) { *s = standing(9) }, false},
	} {
		theirs := reborn(40)
		c.change(&theirs)
		fork, yes := standing(1).supersededBy(theirs)
		if yes != c.want || yes && fork != 40 {
			t.Errorf("%s: fork offset %d, superseded %t", name, fork, yes)
		}
	}
}

// The dialer learns that it was replaced even if it dials the wrong directory id.
func TestSupersededDialerGetsTheReason(t *testing.T) {
	p := Preamble{Handshake: standing(10), From: two, To: PeerID{NodeID: 101, Directory: fsm.UUID{66}}}
	a := gateOf(one, reborn(40), true).Check(p)
	if a.Result != LineageBehind || !strings.Contains(a.Refusal, "superseded at metadata offset 40") {
		t.Errorf("%+v", a)
	}
}

// An incoming connection can be forged, so it counts only as a hint.
func TestOnlyAnAnswerSupersedes(t *testing.T) {
	m := serveMux(t)
	old := NewLayer(gateOf(one, standing(1), true), &AddressBook{}, nil)
	var hints atomic.Int32
	old.OnSuccessorHint(func() { hints.Add(1) })
	found := make(chan Successor, 8)
	old.OnSuperseded(func(s Successor) { found <- s })
	m.HandleRaft(old.Admit)
	answer, err := exchange(t, m, Preamble{Handshake: reborn(40), From: two, To: one})
	if err != nil || answer.Result != LineageForeign || hints.Load() != 1 || len(found) != 0 {
		t.Fatalf("%+v, %v: %d hints, %d successors found; want one hint and no successor",
			answer, err, hints.Load(), len(found))
	}

	next := serveMux(t)
	next.HandleRaft(NewLayer(gateOf(two, reborn(40), true), &AddressBook{}, nil).Admit)
	old.book.Bootstrap = []string{"127.0.0.1:1", next.Addr().String()}
	old.Inquire(t.Context())
	select {
	case s := <-found:
		if s.Peer != two || s.Address != next.Addr().String() || s.ForkOffset != 40 {
			t.Errorf("%+v", s)
		}
	default:
		t.Error("the successor that answered at a known address was not found")
	}
}

// exchange sends a preamble to a mux and returns the answer.
func exchange(t *testing.T, m *muxUnderTest, p Preamble) (Response, error) {
	t.Helper()
	conn := m.dial(t)
	if _, err := conn.Write(p.Encode()); err != nil {
		t.Fatal(err)
	}
	return ReadResponse(conn)
}
