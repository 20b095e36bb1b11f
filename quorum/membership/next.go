package membership

import (
	"fmt"
	"slices"
)

// Action is the kind of a Step.
type Action uint8

// The actions.
const (
	// Wait means that no step is needed or safe now.
	Wait Action = iota
	// AddLearner adds a joining node to the configuration, without a vote.
	AddLearner
	// Promote gives a learner its vote.
	Promote
	// Remove takes a member out of the configuration.
	Remove
	// Transfer makes the member the leader, so that it can remove the current one. A leader that removed itself would
	// leave the quorum without a leader for an election timeout.
	Transfer
)

// String returns the action's name for log lines.
func (a Action) String() string {
	return [...]string{"wait", "add_learner", "promote", "remove", "transfer_leadership"}[a]
}

// Step is one action on one member.
type Step struct {
	Action Action
	Member ID
}

// rule proposes an action for each member that it applies to.
type rule struct {
	action  Action
	applies func(State, Member) bool
}

// rules are in order of priority.
//
// A failed voter is removed before its replacement is promoted, so a quorum of 3 briefly has 2 voters. In the other
// order it would have 4 and need 3 of them, so the new node's failure would stop it. A healthy voter is removed after
// the promotion, so the quorum briefly has 4 voters.
var rules = []rule{
	{Remove, func(_ State, m Member) bool { return m.Leaving && m.Role == Learner }},
	{Remove, func(s State, m Member) bool { return !m.Healthy && s.mayLeave(m) }},
	{Promote, func(_ State, m Member) bool { return m.promotable() }},
	{Remove, func(s State, m Member) bool { return m.Healthy && !m.Leader && s.mayLeave(m) }},
	{Transfer, func(s State, m Member) bool { return !m.Leaving && s.mayTakeOver(m) }},
	{Transfer, State.mayTakeOver},
	{AddLearner, func(_ State, m Member) bool { return m.Role == Joining && m.Ready }},
}

// Next returns the step that brings the configuration closer to the targets. It never returns a step that leaves the
// quorum without a healthy majority.
func Next(s State) Step { return choose(s, rules, State.keepsMajority) }

func choose(s State, rules []rule, safe func(State, Step) bool) Step {
	if s.Uncommitted {
		return Step{}
	}
	for _, r := range rules {
		for _, m := range s.Members {
			if step := (Step{r.action, m.ID}); r.applies(s, m) && safe(s, step) {
				return step
			}
		}
	}
	return Step{}
}

func (s State) keepsMajority(step Step) bool { return s.after(step).Margin() >= 0 }

// CanSpare reports whether a healthy majority remains without a member.
func (s State) CanSpare(member ID) bool { return s.keepsMajority(Step{Remove, member}) }

// mayLeave reports whether m is a leaving voter that need not wait for its replacement. Even a failed voter waits
// until the replacement is ready, because it may come back first.
func (s State) mayLeave(m Member) bool {
	if !m.Leaving || m.Role != Voter {
		return false
	}
	next, replaced := s.Target(m.NodeID)
	return !replaced || next.healthyVoter() || !m.Healthy && next.promotable()
}

// mayTakeOver reports whether the leader is due to be removed and m can lead in its place.
func (s State) mayTakeOver(m Member) bool {
	if m.Leader || !m.healthyVoter() || !m.Ready {
		return false
	}
	leader, _ := s.Find(func(m Member) bool { return m.Leader })
	return s.mayLeave(leader) && s.CanSpare(leader.ID)
}

// after returns the state once the step has taken effect.
func (s State) after(step Step) State {
	s.Members = slices.Clone(s.Members)
	at := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == step.Member })
	switch step.Action {
	case Wait:
	case AddLearner:
		s.Members[at].Role = Learner
	case Promote:
		s.Members[at].Role = Voter
	case Remove:
		s.Members = slices.Delete(s.Members, at, at+1)
	case Transfer:
		for i := range s.Members {
			s.Members[i].Leader = i == at
		}
	}
	return s
}

// Forecast returns the remaining steps and the final state. It assumes that every new node catches up, and that no
// voter fails or returns.
func Forecast(s State) ([]Step, State) {
	s = State{Members: slices.Clone(s.Members)}
	for i := range s.Members {
		m := &s.Members[i]
		m.Healthy = m.Healthy || m.Role != Voter
		m.Ready = m.Healthy
	}
	var steps []Step
	for step := Next(s); step.Action != Wait; step = Next(s) {
		steps, s = append(steps, step), s.after(step)
	}
	return steps, s
}

// CheckRemoval returns an error if removing nodeID would leave no healthy majority. Unless acceptNoMargin is set, it
// also rejects a removal that reduces [State.Margin] to zero. Removals that were accepted earlier count as done.
func (s State) CheckRemoval(nodeID int32, acceptNoMargin bool) error {
	before := s.withoutRemoved()
	after := before.WithTarget(ID{NodeID: nodeID}).withoutRemoved()
	voters, healthy := after.Voters(), after.Count(Member.healthyVoter)
	switch {
	case voters == 0:
		return fmt.Errorf("without node %d the quorum would have no voter; add another one first", nodeID)
	case voters == before.Voters():
		return nil // the node does not vote yet
	case after.Margin() < 0:
		return fmt.Errorf("without node %d, %d of %d voters would be healthy and %d are needed; start, replace or remove the failed voters first",
			nodeID, healthy, voters, after.majority())
	case after.Margin() == 0 && before.Margin() > 0 && !acceptNoMargin:
		return fmt.Errorf("without node %d, %d of %d voters would be healthy and one more failure would stop the quorum; add a voter first, or pass --accept-no-margin",
			nodeID, healthy, voters)
	}
	return nil
}

// withoutRemoved drops the members that leave without a replacement.
func (s State) withoutRemoved() State {
	return State{Members: slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool {
		_, stays := s.Target(m.NodeID)
		return !stays
	})}
}
