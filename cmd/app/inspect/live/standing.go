package live

import (
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// Role is what a broker is to a partition. It is empty if the broker has no replica.
type Role string

// The roles.
const (
	RoleLeader    Role = "leader"
	RoleInSync    Role = "in sync"
	RoleOutOfSync Role = "out of sync"
	// RoleJoining is a replica that a reassignment adds, and that has not caught up yet.
	RoleJoining Role = "joining"
)

// RoleOf returns the role of a broker.
func RoleOf(p fsm.Partition, broker int32) Role {
	switch {
	case !slices.Contains(p.Replicas, broker):
		return ""
	case p.Leader == broker:
		return RoleLeader
	case slices.Contains(p.ISR, broker):
		return RoleInSync
	case slices.Contains(p.Adding, broker):
		return RoleJoining
	}
	return RoleOutOfSync
}

// Facts returns what is known about a moment. The caller may classify the given brokers and their replicas.
func (v *View) Facts(m *past.Moment, brokers ...int32) explain.Facts {
	if !m.Live {
		return m.Facts(nil, brokers...)
	}
	if d := v.Doctor(); d != nil && !d.Stale {
		return m.Facts(d.Findings(), brokers...)
	}
	pending := finding.Note(finding.Unchecked, advice.Step{}, "the metadata shows no problem; doctor is still checking the nodes")
	pending.Everything = true
	return m.Facts([]*finding.Finding{pending}, brokers...)
}

// BrokerStanding classifies a broker.
func (v *View) BrokerStanding(m *past.Moment, id int32) explain.Standing {
	return v.Facts(m, id).OfBroker(id)
}

// withStanding adds what the metadata records, and the findings about the subject. That of s comes before all that do
// not concern everything. The past gets no advice, because that would be wrong today.
func withStanding(m *past.Moment, v past.Verdict, s explain.Standing, about []*finding.Finding) past.Verdict {
	if !m.Live {
		s.Step = advice.Step{}
	}
	if s.Recorded != s.Cause || !s.IsProblem() {
		v.Detail = human.Sentences(v.Detail, s.Recorded)
	}
	if len(about) == 0 || !about[0].Everything || !about[0].IsProblem() {
		about = slices.Insert(about, 0, &s.Finding)
	}
	return v.With(about)
}
