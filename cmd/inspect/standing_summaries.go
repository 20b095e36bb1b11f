package inspect

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/human"
	"github.com/skiffmq/skiff/cmd/inspect/finding"
	"github.com/skiffmq/skiff/cmd/inspect/past"
	"github.com/skiffmq/skiff/fsm"
)

// This file has the first sentence about a partition, a topic, a broker and the quorum: what is wrong, why, and what to type.

// PartitionVerdict describes a partition that exists.
func (v *View) PartitionVerdict(m *past.Moment, t past.TopicSummary, n int32) past.Verdict {
	p, _ := t.Topic.Partition(n)
	name, health := fmt.Sprintf("%s-%d", t.Name, n), past.HealthOf(p, t.MinISR)
	inSync := fmt.Sprintf("%d of its %d replicas %s in sync", len(p.ISR), len(p.Replicas), isOrAre(len(p.ISR)))
	var state, effect string
	switch health {
	case past.Healthy:
		if warning, found := v.hiddenTrouble(m, name, func(id int32) bool { return slices.Contains(p.Replicas, id) }); found {
			return warning
		}
		detail := fmt.Sprintf("Broker %d leads it, and %s.", p.Leader, inSync)
		if len(p.Replicas) == 1 {
			detail = fmt.Sprintf("Broker %d has its only replica.", p.Leader)
		} else if len(p.Adding) > 0 {
			detail += " A reassignment is moving it."
		}
		return past.Verdict{Level: finding.LevelOK, Headline: name + " is healthy.", Detail: detail}
	case past.UnderReplicated:
		state, effect = "is under-replicated", inSync+", so it still accepts writes"
	case past.BelowMinISR:
		state, effect = "refuses writes with acks=all", fmt.Sprintf("%s, and min.insync.replicas requires %d", inSync, p.RequiredISR(t.MinISR))
	case past.Leaderless:
		state, effect = "has no leader", "it accepts no writes and serves no reads"
	}
	why := v.whyUnhealthy(m, p)
	return past.Verdict{
		Level: levelOf(health), Headline: name + " " + state + because(why), Detail: human.Sentences(effect, why.Detail), Command: nextCommand(m, why.Command, name),
	}
}

// hiddenTrouble finds what can stop the clients of partitions whose ISRs are complete, such as a full disk. uses reports
// whether they have a replica on a broker.
func (v *View) hiddenTrouble(m *past.Moment, name string, uses func(broker int32) bool) (_ past.Verdict, found bool) {
	d := v.currentDiagnosis(m)
	if d == nil {
		return past.Verdict{}, false
	}
	for _, p := range d.Problems {
		if len(p.Brokers) == 1 && slices.Contains([]finding.Kind{finding.Disk, finding.Address, finding.NodeDown}, p.Kind) && uses(p.Brokers[0]) {
			return past.Verdict{
				Level: finding.LevelWarning, Headline: fmt.Sprintf("%s is on broker %d, which needs attention.", name, p.Brokers[0]),
				Detail: human.Sentences(p.Cause, p.Fix), Command: nextCommand(m, p.Command.String(), fmt.Sprint("broker ", p.Brokers[0])),
			}, true
		}
	}
	return past.Verdict{}, false
}

func hasReplicaOn(t *fsm.Topic, broker int32) bool {
	for _, p := range t.Partitions() {
		if slices.Contains(p.Replicas, broker) {
			return true
		}
	}
	return false
}

// causesMax is the number of causes that fit into a sentence.
const causesMax = 3

// whyUnhealthy joins the causes of the replicas. The details and the command are those of the one that matters most.
func (v *View) whyUnhealthy(m *past.Moment, partitions ...fsm.Partition) (why Standing) {
	var causes []string
	weight := -1
	for _, p := range partitions {
		if p.AwaitingInventory {
			return Standing{Cause: "not all replicas have reported their logs since a restore or an undelete", Command: "skiff quorum awaiting"}
		}
		for _, id := range p.Replicas {
			s := v.ReplicaStanding(m, p, id)
			if s.Level == finding.LevelOK {
				continue
			}
			if !slices.Contains(causes, s.Cause) {
				causes = append(causes, s.Cause)
			}
			if w := weightOf(p, id, s); w > weight {
				why, weight = s, w
			}
		}
	}
	why.Cause = joinCauses(causes)
	return why
}

var brokerCause = regexp.MustCompile(`^broker (\d+) ((?:is|has) .*)`)

// joinCauses returns for example "brokers 1 and 2 are down, and broker 3 is starting".
func joinCauses(causes []string) string {
	var states []string
	brokers := map[string][]string{}
	for _, cause := range causes {
		if match := brokerCause.FindStringSubmatch(cause); match != nil {
			cause, brokers[match[2]] = match[2], append(brokers[match[2]], match[1])
		}
		if !slices.Contains(states, cause) {
			states = append(states, cause)
		}
	}
	for i, state := range states {
		switch list := brokers[state]; {
		case len(list) == 1:
			states[i] = "broker " + list[0] + " " + state
		case len(list) > 1:
			first, rest, _ := strings.Cut(state, " ")
			states[i] = fmt.Sprintf("brokers %s %s %s", human.List(list), map[string]string{"is": "are", "has": "have"}[first], rest)
		}
	}
	if len(states) > causesMax {
		states = append(states[:causesMax-1], "other brokers have problems too")
	}
	return strings.Join(states, ", and ")
}

// weightOf prefers a replica with all records, because only that can bring a leaderless partition back.
func weightOf(p fsm.Partition, id int32, s Standing) int {
	switch {
	case p.Leader == fsm.NoLeader && slices.Contains(slices.Concat(p.ISR, p.ELR, p.LastKnownELR), id):
		return 2
	case s.Level == finding.LevelFailure:
		return 1
	}
	return 0
}

func because(why Standing) string {
	if why.Cause == "" {
		return "."
	}
	return ", because " + why.Cause + "."
}

func levelOf(h past.Health) finding.Level {
	return [...]finding.Level{past.Healthy: finding.LevelOK, past.UnderReplicated: finding.LevelWarning, past.BelowMinISR: finding.LevelFailure, past.Leaderless: finding.LevelFailure}[h]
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

// TopicVerdict describes a topic by its worst partitions. examples is the result of [WorstPartitions], which a caller can reuse.
func (v *View) TopicVerdict(m *past.Moment, t past.TopicSummary, examples []fsm.Partition) past.Verdict {
	n, health := t.Worst()
	var count int
	var state, effect string
	switch health {
	case past.Healthy:
		if warning, found := v.hiddenTrouble(m, t.Name, func(id int32) bool { return hasReplicaOn(t.Topic, id) }); found {
			return warning
		}
		return past.Verdict{Level: finding.LevelOK, Headline: "All partitions are healthy.", Detail: "Each has a leader, and its replicas are in sync."}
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
	why := v.whyUnhealthy(m, examples...)
	return past.Verdict{
		Level: levelOf(health), Headline: fmt.Sprintf("%d of %d partitions %s%s", count, t.Partitions, state, because(why)),
		Detail: human.Sentences(effect, why.Detail), Command: nextCommand(m, why.Command, fmt.Sprintf("%s-%d", t.Name, n)),
	}
}

// ClusterVerdict is [past.Moment.Verdict] with the command that the latest diagnosis advises for a broker that is down.
func (v *View) ClusterVerdict(m *past.Moment) past.Verdict {
	all := m.Verdict()
	for b := range m.Image.Brokers() {
		s := v.BrokerStanding(m, b.ID)
		switch {
		case s.Level == finding.LevelOK || !m.Image.Confirmed():
		case all.Level == finding.LevelOK:
			return past.Verdict{Level: s.Level, Headline: human.Sentences(s.Cause), Detail: s.Detail, Command: s.Command}
		case b.Fenced:
			all.Command = s.Command
			return all
		}
	}
	return all
}

// BrokerVerdict describes a broker that is registered.
func (v *View) BrokerVerdict(m *past.Moment, id int32) past.Verdict {
	s := v.BrokerStanding(m, id)
	counts, _ := m.Summary().Broker(id)
	switch {
	case s.Level != finding.LevelOK:
		return past.Verdict{Level: s.Level, Headline: human.Sentences(s.Cause), Detail: s.Detail, Command: s.Command}
	case counts.OutOfSync > 0:
		return v.laggingVerdict(m, counts)
	case s.Word != BrokerActive:
		return past.Verdict{
			Level: finding.LevelOK, Headline: fmt.Sprintf("Broker %d is drained.", id), Detail: "It gets no new replicas, and leads only what no other broker can lead.",
			Command: nextCommand(m, fmt.Sprint("skiff broker resume ", id), fmt.Sprint("broker ", id)),
		}
	case counts.Replicas == 0:
		return past.Verdict{Level: finding.LevelOK, Headline: fmt.Sprintf("Broker %d is healthy.", id), Detail: "It has no replicas yet."}
	}
	return past.Verdict{Level: finding.LevelOK, Headline: fmt.Sprintf("Broker %d is healthy.", id), Detail: "All its replicas are in sync."}
}

func (v *View) laggingVerdict(m *past.Moment, b past.BrokerSummary) past.Verdict {
	result := past.Verdict{
		Level:    finding.LevelWarning,
		Headline: fmt.Sprintf("Broker %d runs, but %d of its %d replicas %s out of sync.", b.ID, b.OutOfSync, b.Replicas, isOrAre(b.OutOfSync)),
		Detail:   "They rejoin by themselves once they have caught up with their leaders.", Command: fmt.Sprint("skiff broker wait ", b.ID),
	}
	if d := v.currentDiagnosis(m); d != nil {
		if i := slices.IndexFunc(d.Problems, func(p *Finding) bool { return slices.Contains(p.Brokers, b.ID) }); i >= 0 {
			result.Detail, result.Command = human.Sentences(d.Problems[i].Cause, d.Problems[i].Fix), d.Problems[i].Command.String()
		}
	}
	result.Command = nextCommand(m, result.Command, fmt.Sprint("broker ", b.ID))
	return result
}

// Verdict describes the quorum by its first problem.
func (s Quorum) Verdict() past.Verdict {
	if len(s.Problems) == 0 {
		return past.Verdict{Level: finding.LevelOK, Headline: "The quorum is healthy.", Detail: human.Sentences(s.summary())}
	}
	p, level := s.Problems[0], finding.LevelWarning
	if s.ActiveID < 0 {
		level = finding.LevelFailure
	}
	return past.Verdict{Level: level, Headline: human.Sentences(p.Cause), Detail: human.Sentences(s.summary(), p.Fix), Command: cmp.Or(p.Command.String(), "skiff quorum status")}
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
