package past

import (
	"strconv"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
)

// Term is the time in which one quorum node was the active controller.
type Term struct {
	ControllerEpoch int64 `json:"controller_epoch"`
	Node            int32 `json:"node_id"`
	// From is its claim. If the claim is not on the time line, From is the first known moment of the term.
	From Point `json:"from"`
	// Until is the start of the next term on the time line. It is zero for the term of the moment.
	Until time.Time `json:"until,omitzero"`
	Cause string    `json:"cause"`
}

// Terms returns at most limit terms up to the moment, newest first.
func (m *Moment) Terms(limit int) []Term {
	t, terms := m.timeline, []Term{}
	add := func(term Term) {
		if n := len(terms); n > 0 && terms[n-1].ControllerEpoch == term.ControllerEpoch {
			terms = terms[:n-1] // the term started before a gap
		}
		if n := len(terms); n > 0 {
			term.Until = terms[n-1].From.Time
		}
		terms = append(terms, term)
	}
	for i := len(t.blocks) - 1; i >= 0 && len(terms) <= limit; i-- {
		b := &t.blocks[i]
		for n := b.upTo(m.Offset) - 1; n >= 0 && len(terms) <= limit; n-- {
			if s := &b.steps[n]; s.is(newTerm) {
				add(s.term())
			}
		}
		if claim, ok := b.base.Claim(); ok && t.startsRun(i) && b.base.AppliedOffset() <= m.Offset && len(terms) <= limit {
			add(Term{ControllerEpoch: b.base.ControllerEpoch(), Node: claim.NodeID, From: b.start(), Cause: "the term started before this moment"})
		}
	}
	return terms[:min(len(terms), max(limit, 0))]
}

// term describes a step with the flag newTerm. A claim is the only record of its batch.
func (s *step) term() Term {
	e := s.event()
	node, err := strconv.ParseInt(e.GetChanges()[0].GetSubject(), 10, 32)
	mustDecode(err)
	return Term{ControllerEpoch: s.controllerEpoch, Node: int32(node), From: Point{s.last, timeOf(s.timeMs)}, Cause: explain.Reason(e)}
}
