package planner

import (
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// planner holds the state of one call of Plan.
type planner struct {
	PlanOptions
	// brokers is in the order of their index. open lists those that may receive replicas.
	brokers, open []*plannedBroker
	byID          map[int32]*plannedBroker
	numRacks      int
	topics        []*plannedTopic
	parts         []*plannedPartition
	// weights has the sum of the partition weights on each broker, by index.
	weights []int64
	// countsOnly is set if sizes are missing, and byCount also if they are too small to matter.
	countsOnly, byCount bool
	// moving is set if a reassignment is running or planned. It selects the tighter tolerance.
	moving bool
	// sample is how many candidates a search compares, and effort how many more all searches for bytes may try.
	sample, effort int
	// steps counts the steps taken.
	steps    int
	problems []Problem
}

type plannedBroker struct {
	id          int32
	index, rack int
	// info is nil if the broker is not registered.
	info *fsm.Broker
	open bool
	// starved is set if the broker starts with less than two thirds of the average weight.
	starved bool
	// gone is the reason to empty the broker, or "".
	gone MoveCode
	// disks lists the broker's file systems, and landing those that may get a new replica.
	disks, landing []*plannedDisk
	diskOf         map[fsm.UUID]*plannedDisk
	// held lists the partitions on the broker, and some that have left it. The next search starts at cursor.
	held   []*plannedPartition
	cursor int
	before Load
}

type plannedTopic struct {
	*fsm.Topic
	parts []*plannedPartition
	// selected is false if PlanOptions.Topics leaves the topic out.
	selected bool
	// counts has the number of replicas on each broker, by index. It is nil for a small topic, to save memory.
	counts []int32
	// leaders is like counts, for preferred leaders. levelLeaders sets it.
	leaders []int64
}

type plannedPartition struct {
	topic *plannedTopic
	id    int32
	// from is the current replica list, and to the planned one.
	from, to []*plannedBroker
	// vacated is the partition's entry in PlanOptions.Vacated.
	vacated []int32
	// weight is the size, or 1 if the plan counts replicas. It is never 0, so that no move is free.
	size, weight int64
	// pinned allows only forced moves of the current replicas. fixed also keeps their order.
	pinned, fixed bool
	offline       bool
}

const (
	// smallTopicPartitions is the size below which a topic's replicas are counted on demand.
	smallTopicPartitions = 8
	// planEffort bounds the time of the searches for bytes to about two tenths of a second. If a plan runs out of it, the
	// next plan continues.
	planEffort = 2_000_000
)

func newPlanner(img *fsm.Image, usage Usage, o PlanOptions) *planner {
	p := &planner{PlanOptions: o, byID: map[int32]*plannedBroker{}, effort: planEffort}
	p.parts = make([]*plannedPartition, 0, img.NumPartitions())
	racks := map[string]int{}
	for info := range img.Brokers() {
		b := p.broker(info.ID)
		if _, ok := racks[info.Rack]; !ok {
			racks[info.Rack] = len(racks) + 1 // rack 0 has the unregistered brokers
		}
		b.info, b.rack = info, racks[info.Rack]
		switch {
		case slices.Contains(o.Exclude, b.id):
		case slices.Contains(o.Dead, b.id):
			b.gone = MoveBrokerDead
		default:
			b.gone, b.open = "", info.Active() && info.AcceptsReplicas()
		}
		if b.open {
			p.open = append(p.open, b)
		}
		p.countsOnly = p.countsOnly || info.Active() && len(usage.Directories[b.id]) == 0
	}
	p.numRacks = len(racks) + 1
	disks := p.loadDisks(usage)
	for topic := range img.Topics() {
		p.loadTopic(topic, usage)
	}
	for _, d := range disks {
		d.setLimits()
	}
	p.weigh()
	p.findStarved()
	return p
}

func (p *planner) findStarved() {
	var total int64
	for _, b := range p.open {
		total += p.weights[b.index]
	}
	for _, b := range p.open {
		b.starved = 3*p.weights[b.index] < 2*total/int64(len(p.open))
	}
}

// broker returns the broker with the id. A new one counts as unregistered.
func (p *planner) broker(id int32) *plannedBroker {
	b := p.byID[id]
	if b == nil {
		b = &plannedBroker{id: id, index: len(p.brokers), gone: MoveBrokerRemoved}
		p.byID[id], p.brokers = b, append(p.brokers, b)
	}
	return b
}

// loadTopic adds a topic's partitions. One of unknown size gets the average of the others.
func (p *planner) loadTopic(topic *fsm.Topic, usage Usage) {
	t := &plannedTopic{Topic: topic, selected: len(p.Topics) == 0 || slices.Contains(p.Topics, topic.Name())}
	manual := !t.selected || slices.Contains(p.ManualTopics, topic.Name())
	parts := make([]plannedPartition, topic.NumPartitions())
	var sum, known int64
	for i := range parts {
		size, ok := usage.Sizes[fsm.PartitionID{Topic: topic.ID(), Partition: int32(i)}]
		if parts[i].size = -1; ok {
			parts[i].size, sum, known = size, sum+size, known+1
		}
		p.parts = append(p.parts, &parts[i])
	}
	t.parts = p.parts[len(p.parts)-len(parts):]
	for i, state := range topic.Partitions() {
		part := &parts[i]
		part.topic, part.id = t, i
		if part.size < 0 {
			part.size = sum / max(known, 1)
		}
		running := len(state.Adding)+len(state.Removing) > 0
		part.offline = state.Leader == fsm.NoLeader
		part.fixed = manual || running || part.offline
		part.pinned = part.fixed || p.ForcedOnly || p.Settled[part.key()]
		part.vacated = p.Vacated[part.key()]
		p.moving = p.moving || running
		p.loadReplicas(part, &state, usage)
	}
	p.topics = append(p.topics, t)
}

func (p *planner) loadReplicas(part *plannedPartition, state *fsm.Partition, usage Usage) {
	lists := make([]*plannedBroker, 0, 2*len(state.Replicas)) // one allocation for from and to
	for _, id := range state.Replicas {
		b := p.broker(id)
		present, final := part.size, part.size
		if slices.Contains(state.Adding, id) {
			present = min(part.size, usage.Copied[ReplicaID{part.key(), id}])
		}
		if slices.Contains(state.Removing, id) {
			final = 0
		} else {
			lists = append(lists, b)
		}
		disks := b.disksOf(state)
		for _, d := range disks {
			d.addReplica(present/int64(len(disks)), final/int64(len(disks)))
		}
	}
	part.from, part.to = slices.Clip(lists), append(lists[len(lists):], lists...)
}

// weigh decides between bytes and counts, and fills the sums and indexes that the searches use.
func (p *planner) weigh() {
	var total int64
	for i, load := range p.loads() {
		p.brokers[i].before, total = load, total+load.Bytes
		p.brokers[i].held = make([]*plannedPartition, 0, load.Replicas)
	}
	p.byCount = p.countsOnly || total < p.Tolerance.Bytes*int64(len(p.open))
	p.sample = min(max(1<<20/(len(p.parts)+1), 8), 512)
	p.weights = make([]int64, len(p.brokers))
	for _, t := range p.topics {
		if len(t.parts) >= smallTopicPartitions {
			t.counts = make([]int32, len(p.brokers))
		}
		for _, part := range t.parts {
			if part.weight = 1; !p.byCount {
				part.weight = max(part.size, 1)
			}
			for _, b := range part.to {
				p.account(part, b, 1)
			}
		}
	}
}

// loads returns the planned load of each broker, by index.
func (p *planner) loads() []Load {
	loads := make([]Load, len(p.brokers))
	for _, part := range p.parts {
		loads[part.to[0].index].Leaders++
		for _, b := range part.to {
			loads[b.index].Replicas++
			loads[b.index].Bytes += part.size
		}
	}
	for i, b := range p.brokers {
		loads[i].Percent = -1
		for _, d := range b.disks {
			loads[i].Percent = max(loads[i].Percent, d.percent(d.final))
		}
	}
	return loads
}

// account adds a replica to the sums of a broker, or subtracts it if n is -1.
func (p *planner) account(part *plannedPartition, b *plannedBroker, n int32) {
	p.weights[b.index] += int64(n) * part.weight
	if part.topic.counts != nil {
		part.topic.counts[b.index] += n
	}
	if n > 0 {
		b.held = append(b.held, part)
	}
}

func (part *plannedPartition) key() fsm.PartitionID {
	return fsm.PartitionID{Topic: part.topic.ID(), Partition: part.id}
}

func (part *plannedPartition) isOn(b *plannedBroker) bool  { return slices.Contains(part.to, b) }
func (part *plannedPartition) wasOn(b *plannedBroker) bool { return slices.Contains(part.from, b) }

// copies reports whether the plan copies the partition.
func (part *plannedPartition) copies() bool {
	return slices.ContainsFunc(part.to, func(b *plannedBroker) bool { return !part.wasOn(b) })
}

// count returns the number of the topic's replicas on a broker.
func (t *plannedTopic) count(b *plannedBroker) int {
	if t.counts != nil {
		return int(t.counts[b.index])
	}
	n := 0
	for _, part := range t.parts {
		n += index(part.isOn(b))
	}
	return n
}

// compareLoad orders brokers by their replicas of the topic, then by weight.
func (p *planner) compareLoad(t *plannedTopic, a, b *plannedBroker) int {
	return cmp.Or(t.count(a)-t.count(b), cmp.Compare(p.weights[a.index], p.weights[b.index]))
}

// replicaStep moves one replica in the planned assignment. A nil from adds a replica. The zero value does nothing.
type replicaStep struct {
	part     *plannedPartition
	from, to *plannedBroker
}

// sharing counts the partition's other replicas in a rack.
func (s replicaStep) sharing(rack int) int {
	n := 0
	for _, b := range s.part.to {
		n += index(b != s.from && b.rack == rack)
	}
	return n
}

// keepsRacks reports whether the step leaves the partition's rack spread as good as it is.
func (s replicaStep) keepsRacks() bool {
	return s.from.rack == s.to.rack || s.sharing(s.to.rack) <= s.sharing(s.from.rack)
}

// mayLeave reports whether the partition has a replica on the broker that an unforced move may take.
func (part *plannedPartition) mayLeave(b *plannedBroker) bool {
	return part.isOn(b) && (!part.pinned || !part.wasOn(b))
}

// undoes reports whether the step would copy a replica back to a broker that it has left recently, and avoids.
func (s replicaStep) undoes() bool {
	return slices.Contains(s.part.vacated, s.to.id) && !s.to.starved && !s.part.wasOn(s.to)
}

// allowed reports whether a step for bytes is possible. It does not check the room.
func (s replicaStep) allowed() bool {
	return !s.part.isOn(s.to) && s.part.mayLeave(s.from) && s.keepsRacks() && !s.undoes()
}

// cost returns the weight that the step adds to what the plan copies. It is negative if a replica returns to a broker
// that has it today, and 0 if a planned copy only gets another destination.
func (s replicaStep) cost() int64 {
	if s.part == nil {
		return 0
	}
	return s.part.weight * int64(index(s.part.wasOn(s.from))-index(s.part.wasOn(s.to)))
}

// take applies steps to the planned assignment.
func (p *planner) take(steps ...replicaStep) {
	for _, s := range steps {
		if s.part == nil {
			continue
		}
		if s.from == nil {
			s.part.to = append(s.part.to, s.to)
		} else {
			s.part.to[slices.Index(s.part.to, s.from)] = s.to
			p.account(s.part, s.from, -1)
			p.charge(s.part, s.from, -s.part.size)
		}
		p.account(s.part, s.to, 1)
		p.charge(s.part, s.to, s.part.size)
		p.moving, p.steps = true, p.steps+1
	}
}

// index returns 1 for true and 0 for false.
func index(b bool) int {
	if b {
		return 1
	}
	return 0
}
