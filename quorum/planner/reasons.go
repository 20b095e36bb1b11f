package planner

import (
	"cmp"
	"fmt"
	"slices"
)

// moveOrder lists the codes, the most urgent first.
var moveOrder = [...]MoveCode{
	MoveBrokerDead, MoveBrokerRemoved, MoveReplicationFactor,
	MoveRack, MoveDiskFull, MoveTopicSpread, MoveBytes, MoveLeaders,
}

// proposal turns the planned assignment into moves.
func (p *planner) proposal() *Proposal {
	var byCode [len(moveOrder)][]plannedMove
	total := 0
	counts, leaders := make([]int, len(p.brokers)), make([]int, len(p.brokers))
	for _, t := range p.topics {
		counted := false
		for _, part := range t.parts {
			if slices.Equal(part.from, part.to) {
				continue
			}
			if !counted {
				t.countBefore(counts, leaders)
				counted = true
			}
			code, text := p.explain(part, counts, leaders)
			rank := slices.Index(moveOrder[:], code)
			byCode[rank], total = append(byCode[rank], plannedMove{part, text}), total+1
		}
	}
	out := &Proposal{Moves: make([]Move, 0, total), CountsOnly: p.countsOnly}
	for rank, moves := range byCode {
		for _, m := range moves {
			p.propose(out, m, moveOrder[rank])
		}
	}
	p.summarize(out)
	return out
}

type plannedMove struct {
	*plannedPartition
	reason string
}

func (p *planner) propose(out *Proposal, m plannedMove, code MoveCode) {
	level := fillHigh
	if code == MoveBrokerDead || code == MoveReplicationFactor || code == MoveRack {
		level = fillUrgent
	}
	move := Move{Topic: m.topic.Name(), Partition: m.id, ID: m.key(), From: idsOfPlanned(m.from), To: idsOfPlanned(m.to), Code: code, Reason: m.reason}
	for _, b := range m.to {
		move.Bytes += m.size * int64(index(!m.wasOn(b)))
	}
	if p.reserve(m.plannedPartition, level) {
		out.Moves = append(out.Moves, move)
	} else {
		out.Waiting, out.waiting = out.Waiting+1, append(out.waiting, move)
	}
}

// summarize adds the loads of the brokers and the problems.
func (p *planner) summarize(out *Proposal) {
	out.Problems = p.problems
	for i, after := range p.loads() {
		b := p.brokers[i]
		plan := BrokerPlan{ID: b.id, Before: b.before, After: after}
		for _, d := range b.disks {
			plan.Capacity += d.capacity
		}
		out.Brokers = append(out.Brokers, plan)
		if i := slices.IndexFunc(b.disks, func(d *plannedDisk) bool { return d.percent(d.final) > DiskLimitPercent }); i >= 0 && b.gone == "" && !p.ForcedOnly {
			d := b.disks[i]
			out.Problems = append(out.Problems, Problem{Code: ProblemDiskFull, Broker: b.id, Text: fmt.Sprintf(
				"a disk of broker %d stays %d %% full, and other files take %s of its %s; add brokers or disk space",
				b.id, d.percent(d.final), BytesText(max(d.used-d.replicas, 0)), BytesText(d.capacity))})
		}
	}
	slices.SortFunc(out.Brokers, func(a, b BrokerPlan) int { return cmp.Compare(a.ID, b.ID) })
}

// countBefore counts the topic's current replicas and preferred leaders on each broker.
func (t *plannedTopic) countBefore(counts, leaders []int) {
	clear(counts)
	clear(leaders)
	for _, part := range t.parts {
		leaders[part.from[0].index]++
		for _, b := range part.from {
			counts[b.index]++
		}
	}
}

// explain returns the most important rule that a move serves, and a sentence about the state before the plan. It looks
// only at the result, because the search may have changed the move several times.
func (p *planner) explain(part *plannedPartition, counts, leaders []int) (MoveCode, string) {
	var left, added *plannedBroker
	for _, b := range part.from {
		if !part.isOn(b) &&
			(left == nil || cmp.Or(p.urgency(part, b)-p.urgency(part, left), counts[b.index]-counts[left.index]) > 0) {
			left = b
		}
	}
	for _, b := range part.to {
		if !part.wasOn(b) && (added == nil || counts[b.index] < counts[added.index]) {
			added = b
		}
	}
	switch {
	case added == nil:
		return MoveLeaders, explainLeaders(part, leaders)
	case left != nil && left.gone == MoveBrokerDead:
		return MoveBrokerDead, fmt.Sprintf("broker %d is dead and has %s", left.id, counted(left.before.Replicas, "replica"))
	case left != nil && left.gone != "":
		return MoveBrokerRemoved, fmt.Sprintf("broker %d is being removed and has %s",
			left.id, counted(left.before.Replicas, "replica"))
	case len(part.to) > len(part.from):
		return MoveReplicationFactor, fmt.Sprintf("the partition has %s and needs %d",
			counted(len(part.from), "replica"), p.Replicas)
	case rackPairs(part.to) < rackPairs(part.from):
		b := slices.MaxFunc(part.from, func(a, b *plannedBroker) int { return inSameRack(part.from, a) - inSameRack(part.from, b) })
		return MoveRack, fmt.Sprintf("%d of the %d replicas are in rack %q",
			inSameRack(part.from, b), len(part.from), b.info.Rack)
	}
	if d := p.relievedDisk(part, left); d != nil {
		return MoveDiskFull, fmt.Sprintf("a disk of broker %d is %d %% full; the limit is %d %%",
			left.id, d.percent(max(d.used, d.before)), DiskLimitPercent)
	}
	return p.explainEven(replicaStep{part, left, added}, counts)
}

// explainLeaders gives the counts only if they explain the change. They may not if the plan has other moves too.
func explainLeaders(part *plannedPartition, leaders []int) string {
	old, next := part.from[0], part.to[0]
	if many, few := leaders[old.index], leaders[next.index]; many > few+1 {
		return fmt.Sprintf("preferred leaders are being evened out: broker %d has %d of %s and broker %d has %d",
			old.id, many, part.topic.Name(), next.id, few)
	}
	if old.before.Leaders <= next.before.Leaders+1 {
		return fmt.Sprintf("preferred leaders are being evened out: broker %d takes over from broker %d to make up for other moves", next.id, old.id)
	}
	return fmt.Sprintf("preferred leaders are being evened out: broker %d has %d and broker %d has %d",
		old.id, old.before.Leaders, next.id, next.before.Leaders)
}

func (p *planner) explainEven(s replicaStep, counts []int) (MoveCode, string) {
	from, to, topic := s.from, s.to, s.part.topic.Name()
	switch {
	case counts[from.index] > counts[to.index]+1:
		return MoveTopicSpread, fmt.Sprintf("broker %d has %d replicas of %s and broker %d has %d",
			from.id, counts[from.index], topic, to.id, counts[to.index])
	case p.byCount && from.before.Replicas > to.before.Replicas:
		return MoveBytes, fmt.Sprintf("broker %d has %s and broker %d has %d",
			from.id, counted(from.before.Replicas, "replica"), to.id, to.before.Replicas)
	case !p.byCount && from.before.Bytes > to.before.Bytes:
		return MoveBytes, fmt.Sprintf("broker %d holds %s and broker %d holds %s",
			from.id, BytesText(from.before.Bytes), to.id, BytesText(to.before.Bytes))
	}
	return MoveBytes, fmt.Sprintf("broker %d gives up %s in exchange for other replicas, so that %s and the bytes end up even", from.id, BytesText(s.part.size), topic)
}

// urgency ranks the brokers that a partition leaves.
func (p *planner) urgency(part *plannedPartition, b *plannedBroker) int {
	return 4*index(b.gone == MoveBrokerDead) + 2*index(b.gone != "") + index(p.relievedDisk(part, b) != nil)
}

// relievedDisk returns the disk of a replica if the plan relieves it, else nil.
func (p *planner) relievedDisk(part *plannedPartition, b *plannedBroker) *plannedDisk {
	for _, d := range p.disksOf(part, b) {
		if d.relieved {
			return d
		}
	}
	return nil
}

// rackPairs is larger the more replicas share a rack.
func rackPairs(brokers []*plannedBroker) int {
	n := 0
	for _, b := range brokers {
		n += inSameRack(brokers, b)
	}
	return n
}

func inSameRack(brokers []*plannedBroker, b *plannedBroker) int {
	n := 0
	for _, other := range brokers {
		n += index(other.rack == b.rack)
	}
	return n
}

func idsOfPlanned(brokers []*plannedBroker) []int32 {
	ids := make([]int32, len(brokers))
	for i, b := range brokers {
		ids[i] = b.id
	}
	return ids
}

// counted returns for example "1 replica" or "3 replicas".
func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// BytesText returns for example "1.5 GiB".
func BytesText(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, unit := float64(n)/1024, 0
	for ; size >= 1023.95; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}
