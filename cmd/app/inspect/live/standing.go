package live

import (
	"fmt"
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
	pending := finding.Note(finding.Unchecked, advice.Step{},
		"the metadata shows no problem; doctor is still checking the nodes")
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

// The code below makes the first sentence about a partition, a topic, a broker and the quorum: what is wrong, why, and
// what to type.

// PartitionVerdict describes a partition that exists.
func (v *View) PartitionVerdict(m *past.Moment, t past.TopicSummary, n int32) past.Verdict {
	p, _ := t.Topic.Partition(n)
	name, health := fmt.Sprintf("%s-%d", t.Name, n), past.HealthOf(p, t.MinISR)
	about := v.Facts(m).AboutPartition(t.Name, n, p)
	inSync := fmt.Sprintf("%d of its %d replicas %s in sync", len(p.ISR), len(p.Replicas), isOrAre(len(p.ISR)))
	var state, effect string
	switch health {
	case past.Healthy:
		detail := fmt.Sprintf("Broker %d leads it, and %s.", p.Leader, inSync)
		if len(p.Replicas) == 1 {
			detail = fmt.Sprintf("Broker %d has its only replica.", p.Leader)
		} else if len(p.Adding) > 0 {
			detail += " A reassignment is moving it."
		}
		return past.Verdict{Level: finding.LevelOK, Headline: name + " is healthy.", Detail: detail}.With(about)
	case past.UnderReplicated:
		state, effect = "is under-replicated", inSync+", so it still accepts writes"
	case past.BelowMinISR:
		state, effect = "refuses writes with acks=all", fmt.Sprintf("%s, and min.insync.replicas requires %d",
			inSync, p.RequiredISR(t.MinISR))
	case past.Leaderless:
		state, effect = "has no leader", "it accepts no writes and serves no reads"
	}
	return v.whyUnhealthy(m, past.Verdict{Level: levelOf(health), Headline: name + " " + state, Detail: effect, Command: m.Explain(name)}, about, p)
}

// whyUnhealthy completes a headline with the states of the replicas.
// The next step is that of the one that matters most.
func (v *View) whyUnhealthy(m *past.Moment, verdict past.Verdict, about []*finding.Finding, partitions ...fsm.Partition) past.Verdict {
	var why explain.Standing
	words, weight := map[int32]string{}, -1
	for _, p := range partitions {
		if p.AwaitingInventory {
			why.Finding = *finding.New(finding.NotReady, advice.Next("see `skiff quorum awaiting`"),
				"not all replicas have reported their logs since a restore or an undelete")
			break
		}
		facts := v.Facts(m, p.Replicas...)
		for _, id := range p.Replicas {
			if s := facts.OfReplica(p, id); s.IsProblem() {
				if words[id] = s.Word; weightOf(p, id, s) > weight {
					why, weight = s, weightOf(p, id, s)
				}
			}
		}
	}
	if len(why.Brokers) > 0 {
		verdict.Command = m.Explain("broker", fmt.Sprint(why.Brokers[0]))
	}
	if len(words) > 0 {
		verdict.Headline += ", because " + past.BrokersAre(words)
	}
	verdict.Headline += "."
	return withStanding(m, verdict, why, about)
}

// weightOf prefers a replica with all records, because only that can bring a leaderless partition back.
func weightOf(p fsm.Partition, id int32, s explain.Standing) int {
	switch {
	case p.Leader == fsm.NoLeader && slices.Contains(slices.Concat(p.ISR, p.ELR, p.LastKnownELR), id):
		return 2
	case s.Level == finding.LevelFailure:
		return 1
	}
	return 0
}

func levelOf(h past.Health) finding.Level {
	return [...]finding.Level{
		past.Healthy: finding.LevelOK, past.UnderReplicated: finding.LevelWarning,
		past.BelowMinISR: finding.LevelFailure, past.Leaderless: finding.LevelFailure,
	}[h]
}

func isOrAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// WorstPartitions returns a few of a topic's partitions with the worst health: one for each broker that is out of sync.
func WorstPartitions(t past.TopicSummary) (list []fsm.Partition) {
	_, worst := t.Worst()
	if worst == past.Healthy {
		return nil
	}
	seen := map[int32]bool{}
	for _, p := range t.Topic.Partitions() {
		if past.HealthOf(p, t.MinISR) != worst {
			continue
		}
		before := len(seen)
		for _, id := range p.Replicas {
			if !slices.Contains(p.ISR, id) || p.Leader == fsm.NoLeader {
				seen[id] = true
			}
		}
		if len(seen) > before {
			list = append(list, p)
		}
	}
	return list
}

// TopicVerdict describes a topic by its worst partitions.
// examples is the result of [WorstPartitions], which a caller can reuse.
func (v *View) TopicVerdict(m *past.Moment, t past.TopicSummary, examples []fsm.Partition) past.Verdict {
	n, health := t.Worst()
	facts := v.Facts(m)
	var count int
	var state, effect string
	switch health {
	case past.Healthy:
		var about []*finding.Finding
		for n, p := range t.Topic.Partitions() {
			if len(facts.Findings) == 0 || slices.ContainsFunc(about, (*finding.Finding).IsProblem) {
				break
			}
			about = append(about, facts.AboutPartition(t.Name, n, p)...)
			facts.Findings = slices.DeleteFunc(facts.Findings, func(f *finding.Finding) bool { return slices.Contains(about, f) })
		}
		return past.Verdict{Level: finding.LevelOK, Headline: "All partitions are healthy.", Detail: "Each has a leader, and its replicas are in sync."}.With(about)
	case past.UnderReplicated:
		count, state, effect = t.UnderReplicated, "are under-replicated", "they still accept writes"
	case past.BelowMinISR:
		count, state, effect = t.BelowMinISR, "refuse writes with acks=all", "they have fewer replicas in sync than min.insync.replicas requires"
	case past.Leaderless:
		count, state, effect = t.Leaderless, "have no leader", "they accept no writes and serve no reads"
	}
	if count == 1 {
		return v.PartitionVerdict(m, t, n)
	}
	worst, _ := t.Topic.Partition(n)
	return v.whyUnhealthy(m, past.Verdict{
		Level: levelOf(health), Headline: fmt.Sprintf("%d of %d partitions %s",
			count, t.Partitions, state), Detail: effect, Command: m.Explain(fmt.Sprintf("%s-%d", t.Name, n)),
	}, facts.AboutPartition(t.Name, n, worst), examples...)
}

// ClusterVerdict describes the whole cluster.
func (v *View) ClusterVerdict(m *past.Moment) past.Verdict { return m.Verdict(v.Facts(m).Findings...) }

// BrokerVerdict describes a broker that is registered.
func (v *View) BrokerVerdict(m *past.Moment, id int32) past.Verdict {
	facts := v.Facts(m, id)
	s := facts.OfBroker(id)
	verdict := past.Verdict{Level: s.Level, Headline: fmt.Sprintf("Broker %d is %s.",
		id, s.Word), Command: m.Explain("broker", fmt.Sprint(id))}
	switch b, _ := m.Summary().Broker(id); {
	case facts.Running(id) && b.OutOfSync > 0:
		verdict.Level = finding.LevelWarning
		verdict.Headline = fmt.Sprintf("Broker %d runs, but %d of its %d replicas %s out of sync.",
			id, b.OutOfSync, b.Replicas, isOrAre(b.OutOfSync))
	case s.Level == finding.LevelOK:
		verdict = past.Verdict{Level: s.Level, Headline: fmt.Sprintf("Broker %d is healthy.",
			id), Detail: "None of its replicas is out of sync."}
	case s.Level == finding.LevelNote && m.Live:
		verdict.Command = s.Command
	}
	return withStanding(m, verdict, s, facts.AboutBroker(id))
}

// TermVerdict says which node was the last to claim the role of active controller. The history has no more than that.
func TermVerdict(m *past.Moment) past.Verdict {
	claim, ok := m.Image.Claim()
	if !ok {
		return past.Verdict{Level: finding.LevelWarning, Headline: "No node had become the active controller yet."}
	}
	return past.Verdict{
		Level: finding.LevelOK, Headline: fmt.Sprintf("Node %d was the last to become the active controller.", claim.NodeID),
		Detail: fmt.Sprintf("That was in controller epoch %d.", m.Image.ControllerEpoch()),
	}
}
