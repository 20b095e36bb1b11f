package planner

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// resume takes the moves of the previous plan that have not begun, and are still possible.
func (p *planner) resume() {
	if p.Previous == nil {
		return
	}
	topics := make(map[fsm.UUID]*plannedTopic, len(p.topics))
	for _, t := range p.topics {
		topics[t.ID()] = t
	}
	for _, moves := range [...][]Move{p.Previous.Moves, p.Previous.waiting} {
		for _, m := range moves {
			if t := topics[m.ID.Topic]; t != nil && t.selected && int(m.Partition) < len(t.parts) {
				p.resumeMove(t.parts[m.Partition], m)
			}
		}
	}
}

func (p *planner) resumeMove(part *plannedPartition, m Move) {
	if part.offline || !slices.EqualFunc(part.from, m.From, func(b *plannedBroker, id int32) bool { return b.id == id }) {
		return
	}
	left := slices.DeleteFunc(slices.Clone(part.from), func(b *plannedBroker) bool { return slices.Contains(m.To, b.id) })
	for _, id := range m.Added() {
		s := replicaStep{part: part, to: p.byID[id]}
		i := slices.IndexFunc(left, func(b *plannedBroker) bool {
			s.from = b
			return s.to != nil && s.to.open && (b.gone != "" || !part.pinned) &&
				s.keepsRacks() && p.fits(s, replicaStep{}, fillHigh)
		})
		if i < 0 {
			continue
		}
		for _, d := range p.disksOf(part, s.from) {
			d.relieved = d.relieved || m.Code == MoveDiskFull && d.final > d.limits[fillRelieved]
		}
		p.take(s)
		left = slices.Delete(left, i, i+1)
	}
}

// placeForced moves a partition's replicas off dead and removed brokers, and adds missing replicas.
func (p *planner) placeForced(part *plannedPartition) {
	for _, b := range part.from {
		if b.gone != "" && part.isOn(b) {
			p.force(replicaStep{part: part, from: b})
		}
	}
	for range p.Replicas - len(part.to) {
		if !p.force(replicaStep{part: part}) {
			return
		}
	}
}

// force finds a destination for a step and takes it. It reports whether it did, and notes a problem if not.
func (p *planner) force(s replicaStep) bool {
	removal := s.from != nil && s.from.gone == MoveBrokerRemoved
	level := fillUrgent
	if removal {
		level = fillHigh
	}
	s = p.destination(s, level, nil)
	switch {
	case s.part.offline:
		p.note(ProblemOffline, s, "has no leader to copy from; `skiff doctor` names the broker that it needs")
	case !slices.ContainsFunc(p.open, func(b *plannedBroker) bool { return !s.part.isOn(b) }):
		p.note(ProblemTooFewBrokers, s, "needs another broker, but only %s can receive replicas; start more brokers",
			counted(len(p.open), "broker"))
	case s.to == nil:
		p.note(ProblemNoRoom, s, "has %s, and no other broker has room for that; add brokers or disk space",
			BytesText(s.part.size))
	case s.from != nil && p.absentInBetterRack(s):
		p.note(ProblemRacks, s,
			"must wait for a broker that is down, because all other brokers would put two replicas in one rack")
	default:
		if s.from != nil && s.from.info != nil && !s.keepsRacks() {
			p.note(ProblemRacks, s, "loses its replica in rack %q, because no other broker there can receive it; add a broker to that rack", s.from.info.Rack)
		}
		p.take(s)
		return true
	}
	return false
}

// absentInBetterRack reports whether a broker that is down would be a better destination. Without waiting for it, a
// restart would make the replica move twice.
func (p *planner) absentInBetterRack(s replicaStep) bool {
	return slices.ContainsFunc(p.brokers, func(b *plannedBroker) bool {
		return b.gone == "" && !b.open && b.info.AcceptsReplicas() &&
			!s.part.isOn(b) && s.sharing(b.rack) < s.sharing(s.to.rack)
	})
}

// note counts a partition that has a problem.
func (p *planner) note(code ProblemCode, s replicaStep, format string, args ...any) {
	broker := int32(-1)
	if s.from != nil {
		broker = s.from.id
	}
	i := slices.IndexFunc(p.problems, func(known Problem) bool { return known.Code == code && known.Broker == broker })
	if i < 0 {
		i = len(p.problems)
		text := fmt.Sprintf("%s-%d ", s.part.topic.Name(), s.part.id) + fmt.Sprintf(format, args...)
		p.problems = append(p.problems, Problem{Code: code, Broker: broker, Text: text})
	}
	p.problems[i].Partitions++
}

// destination completes a step with the best broker that has room up to a level and passes the filter, which may be
// nil. It follows the order of the rules: racks, disks, the topic, bytes. The destination is nil if there is none.
func (p *planner) destination(s replicaStep, limit fillLevel, filter func(*plannedBroker) bool) replicaStep {
	best, bestSharing, bestLevel := replicaStep{part: s.part, from: s.from}, len(s.part.to)+1, limit
	for _, s.to = range p.open {
		sharing := s.sharing(s.to.rack)
		if sharing > bestSharing || s.part.isOn(s.to) || filter != nil && !filter(s.to) {
			continue
		}
		order := cmp.Compare(sharing, bestSharing)
		lighter := order < 0 || p.compareLoad(s.part.topic, s.to, best.to) < 0
		if !lighter && bestLevel == fillEven {
			continue
		}
		level := fillEven
		for level <= limit && !p.fits(s, replicaStep{}, level) {
			level++
		}
		if level <= limit && (order < 0 || level < bestLevel || level == bestLevel && lighter) {
			best, bestSharing, bestLevel = s, sharing, level
		}
	}
	return best
}

// spreadRacks moves replicas out of racks that have more of their partition than another rack.
//
// It does nothing while only some brokers have a rack. During the restart that sets broker.rack, the first broker with
// a rack would otherwise get a replica of every partition.
func (p *planner) spreadRacks() {
	var racks []int
	for _, b := range p.brokers {
		if b.gone == "" && b.info.Rack == "" {
			return
		}
		if b.open && !slices.Contains(racks, b.rack) {
			racks = append(racks, b.rack)
		}
	}
	p.eachPartition(func(part *plannedPartition) {
		for range part.to { // each round moves one replica
			var best replicaStep
			for _, b := range part.to {
				s := replicaStep{part: part, from: b}
				shared := s.sharing(b.rack)
				if shared == 0 || !part.mayLeave(b) ||
					!slices.ContainsFunc(racks, func(rack int) bool { return s.sharing(rack) < shared }) {
					continue
				}
				if best.part != nil && cmp.Or(shared-best.sharing(best.from.rack), p.compareLoad(part.topic, b, best.from)) < 0 {
					continue
				}
				if s = p.destination(s, fillUrgent, nil); s.to != nil && s.sharing(s.to.rack) < shared {
					best = s
				}
			}
			if best.part == nil {
				return
			}
			p.take(best)
		}
	})
}
