package lag

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// checkRebalance examines a group with members that is not stable.
func (g *Group) checkRebalance() {
	lasted := g.Time.Sub(g.stateSince)
	f := symptom{condition: Rebalancing, harmless: lasted < Patience, command: g.Command("group describe", "--members --watch")}
	switch g.State {
	case statePreparing:
		f.cause = "the group has " + human.Count(len(g.Members), "member") +
			"; the coordinator waits for some to join again, or, if the group was empty, " +
			"for the end of group.initial.rebalance.delay.ms; the classic protocol does not show which"
		f.fix = "check that delay, and find the consumer that is busy between two polls or has crashed; the coordinator removes it after its max.poll.interval.ms or session.timeout.ms"
	case stateCompleting:
		f.cause = "all members have joined, and the coordinator waits for the assignment from the group's leader"
		f.fix = "read the consumers' logs for errors of the assignor"
	case stateAssigning:
		f.cause = fmt.Sprintf("the coordinator has not assigned the partitions for group epoch %d", *g.Epoch)
		f.fix = fmt.Sprintf("if that lasts longer than consumer.assignment.interval.ms, check whether the groups on broker %d have used up their memory, which "+
			"the metric skiff_broker_group_member_bytes shows; if so, give the broker more memory, or stop unused consumers",
			g.Coordinator)
	default:
		f.cause, f.fix = g.reconciling()
		if !g.isRevoking() {
			f.harmless = lasted < lateAfter // a partition needs two heartbeats of up to 15 s to move
		}
	}
	if f.harmless {
		f.fix = ""
	} else {
		f.cause += fmt.Sprintf("; the state has been %s for at least %s", g.State, human.Duration(lasted.Round(time.Second)))
	}
	g.Diagnosis.Provisional = f.harmless
	g.Diagnosis.add(f)
	if unowned := g.where(func(o *Offset) bool { return o.Member == nil }); g.Type == TypeConsumer && len(unowned) > 0 {
		g.Diagnosis.add(symptom{condition: Rebalancing, cause: "no member owns " + partitionNames(unowned), harmless: true})
	}
}

func (g *Group) isRevoking() bool {
	return slices.ContainsFunc(g.Members, func(m Member) bool { return len(m.Assignment.without(m.Target)) > 0 })
}

// reconciling names the members that a group of KIP-848 waits for.
func (g *Group) reconciling() (cause, fix string) {
	var revoking, late []string
	for _, m := range g.Members {
		if extra := m.Assignment.without(m.Target); len(extra) > 0 {
			revoking = append(revoking, m.name()+" to give up "+human.List(extra))
		} else if m.Epoch != nil && *m.Epoch != *g.AssignmentEpoch || len(m.Target.without(m.Assignment)) > 0 {
			late = append(late, m.name())
		}
	}
	switch {
	case len(revoking) > 0:
		return "the group waits for " + human.List(revoking),
			"a consumer gives up partitions when it polls, so check whether it hangs; the coordinator removes it after its max.poll.interval.ms"
	case len(late) > 0:
		return "the group waits for a heartbeat from " + human.List(late),
			"check whether the consumer is running; the coordinator removes it after consumer.session.timeout.ms"
	}
	return "the members are moving to their new assignment", ""
}

// IfOneLeaves says what happens when a member stops. It returns nothing for a group that does not consume.
func (g Group) IfOneLeaves() []string {
	if len(g.Members) == 0 || g.ProtocolType != TypeConsumer {
		return nil
	}
	static, idle, most := 0, 0, 0
	for _, m := range g.Members {
		if m.Instance != nil {
			static++
		}
		if m.Assignment.Len() == 0 {
			idle++
		}
		most = max(most, m.Assignment.Len())
	}
	var list []string
	switch {
	case len(g.Members) == 1:
		return []string{"the group has only one member, so it stops reading until a consumer joins"}
	case g.State != stateStable:
		return []string{"the current rebalance starts again without it"}
	case idle > 0:
		list = append(list, fmt.Sprintf("up to %s will move; the group has %s without partitions to take over",
			human.Count(most, "partition"), human.Count(idle, "member")))
	default:
		list = append(list, fmt.Sprintf("up to %s will move to %s",
			human.Count(most, "partition"), human.Count(len(g.Members)-1, "other member")))
	}
	list = append(list, g.pauseOnLeave())
	if topics := g.topicsWithOneReader(); len(topics) > 0 {
		list = append(list, "only one member subscribes to "+human.List(topics)+", so no other member can take that over")
	}
	timeout := "its session.timeout.ms"
	if g.Type == TypeConsumer {
		timeout = "consumer.session.timeout.ms"
	}
	if static > 0 {
		return append(list,
			"a static member keeps its partitions until it returns or "+timeout+" has passed, and they are not read until then")
	}
	return append(list, "after a crash, its partitions are not read until "+timeout+" has passed")
}

func (g Group) pauseOnLeave() string {
	switch {
	case g.Type == TypeConsumer || g.Protocol == "cooperative-sticky":
		return "the other members keep reading during the rebalance"
	case slices.Contains([]string{"range", "roundrobin", "sticky"}, g.Protocol):
		return "all members stop reading during the rebalance, because the assignor " + g.Protocol + " is not cooperative"
	}
	return "all members stop reading during the rebalance, unless the assignor " + g.Protocol + " is cooperative"
}

// topicsWithOneReader returns nothing if a member uses a regular expression, which may match any topic.
func (g Group) topicsWithOneReader() (topics []string) {
	readers := map[string]int{}
	for _, m := range g.Members {
		if m.TopicRegex != "" {
			return nil
		}
		for _, topic := range m.Topics {
			readers[topic]++
		}
	}
	for topic, n := range readers {
		if n == 1 {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}
