package controller

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// PlanOptions configure a reassignment plan.
type PlanOptions struct {
	// Topics limits the plan to these topics. Empty means all topics.
	Topics []string
	// Exclude lists brokers to move all replicas off, for example before decommissioning them.
	Exclude []int32
	// Replicas is the minimum replication factor. Partitions with more replicas keep them.
	Replicas int
	// Dead lists brokers to move all replicas off because they stay fenced.
	Dead []int32
	// Settled has the partitions that moved recently.
	Settled map[fsm.PartitionID]bool
	// Tolerance is the accepted difference in bytes. The zero value selects the default.
	Tolerance Tolerance
}

// Tolerance is the difference in bytes between brokers that a plan accepts.
type Tolerance struct {
	Percent int
	Bytes   int64
}

// Plan returns the moves that balance the cluster.
func Plan(img *fsm.Image, _ Usage, o PlanOptions) (*Proposal, error) {
	o.Exclude = slices.Concat(o.Exclude, o.Dead)
	moves, err := planCounts(img, o)
	for i, m := range moves {
		topic, _ := img.TopicByName(m.Topic)
		moves[i].ID, moves[i].Code = fsm.PartitionID{Topic: topic.ID(), Partition: m.Partition}, MoveTopicSpread
	}
	return &Proposal{Moves: slices.DeleteFunc(moves, func(m Move) bool { return o.Settled[m.ID] }), CountsOnly: true}, err
}

// planCounts returns reassignments that spread replicas and preferred leaders evenly over brokers and racks.
//
// Copying data is the expensive part, so Plan improves the current assignment step by step. Running the placer again
// would move nearly every replica. The steps are:
//
//  1. Move replicas off excluded brokers, and add missing replicas.
//  2. Separate replicas that share a rack.
//  3. Move replicas from the fullest brokers to the emptiest.
//  4. Reorder replica lists to balance the preferred leaders.
//
// Plan counts replicas, not bytes. A running reassignment counts as finished. Brokers that are fenced, shutting down,
// cordoned or drained receive no new replicas.
//
// Each step keeps what the earlier ones achieved: step 3 never worsens the rack spread, and step 4 moves no replica.
// The search is greedy, so the number of moves is not always the minimum. With PlanOptions.Topics set, the load of
// other topics is ignored.
func planCounts(img *fsm.Image, o PlanOptions) ([]Move, error) {
	p, err := newPlanner(img, o)
	if err != nil {
		return nil, err
	}
	for _, part := range p.parts {
		if err := p.leaveExcluded(part); err != nil {
			return nil, err
		}
		if err := p.grow(part, o.Replicas); err != nil {
			return nil, err
		}
	}
	for _, part := range p.parts {
		p.spreadRacks(part)
	}
	p.levelReplicas()
	p.levelLeaders()
	var moves []Move
	for _, part := range p.parts {
		if !slices.Equal(part.from, part.to) {
			moves = append(moves, Move{Topic: part.topic, Partition: part.id, From: part.from, To: part.to})
		}
	}
	return moves, nil
}

// planner holds the state of one reassignment plan.
type planner struct {
	// usable lists the brokers that may receive replicas. load and led count each broker's planned replicas and
	// preferred leaderships; out marks the excluded brokers.
	usable []int32
	rack   map[int32]string
	load   map[int32]int
	led    map[int32]int
	out    map[int32]bool
	parts  []*plannedPartition
	// cursor is, for each broker, the index in parts where shift continues. It avoids rescanning the same partitions.
	cursor map[int32]int
	// blocked marks the broker pairs for which the last shift found no replica to move.
	blocked map[pair]bool
	// firsts lists the partitions that prefer each broker as leader. It may contain outdated entries.
	firsts map[int32][]*plannedPartition
}

type plannedPartition struct {
	topic    string
	id       int32
	from, to []int32
}

func newPlanner(img *fsm.Image, o PlanOptions) (*planner, error) {
	p := &planner{rack: map[int32]string{}, load: map[int32]int{}, led: map[int32]int{}, out: map[int32]bool{}, cursor: map[int32]int{}, blocked: map[pair]bool{}, firsts: map[int32][]*plannedPartition{}}
	for _, id := range o.Exclude {
		p.out[id] = true
	}
	for b := range img.Brokers() {
		p.rack[b.ID] = b.Rack
		if b.Active() && b.AcceptsReplicas() && !p.out[b.ID] {
			p.usable = append(p.usable, b.ID)
		}
	}
	if len(p.usable) == 0 {
		return nil, errors.New("no broker can receive replicas: all are down, drained, cordoned or excluded")
	}
	for _, name := range o.Topics {
		if _, ok := img.TopicByName(name); !ok {
			return nil, fmt.Errorf("there is no topic %q", name)
		}
	}
	for topic := range img.Topics() {
		if len(o.Topics) > 0 && !slices.Contains(o.Topics, topic.Name()) {
			continue
		}
		for id, part := range topic.Partitions() {
			to := without(part.Replicas, part.Removing...)
			p.parts = append(p.parts, &plannedPartition{topic: topic.Name(), id: id, from: to, to: slices.Clone(to)})
			for i, broker := range to {
				p.count(broker, i == 0, 1)
			}
		}
	}
	return p, nil
}

func (p *planner) count(broker int32, first bool, n int) {
	p.load[broker] += n
	if first {
		p.led[broker] += n
	}
}

// replace moves the replica at the given index to another broker.
func (p *planner) replace(part *plannedPartition, at int, broker int32) {
	p.count(part.to[at], at == 0, -1)
	part.to[at] = broker
	p.count(broker, at == 0, 1)
}

// leaveExcluded moves replicas off excluded and unregistered brokers.
func (p *planner) leaveExcluded(part *plannedPartition) error {
	for at, id := range part.to {
		_, registered := p.rack[id]
		if registered && !p.out[id] {
			continue
		}
		broker, ok := p.best(part, at)
		if !ok {
			return fmt.Errorf("%s-%d has %d replicas, but only %d brokers are usable; exclude fewer brokers or start more", part.topic, part.id, len(part.to), len(p.usable))
		}
		p.replace(part, at, broker)
	}
	return nil
}

// grow adds replicas until the partition has the given number.
func (p *planner) grow(part *plannedPartition, replicas int) error {
	for len(part.to) < replicas {
		broker, ok := p.best(part, len(part.to))
		if !ok {
			return fmt.Errorf("%s-%d needs %d replicas, but only %d brokers are usable; lower the replication factor or start more brokers", part.topic, part.id, replicas, len(p.usable))
		}
		part.to = append(part.to, broker)
		p.count(broker, false, 1)
	}
	return nil
}

// best picks a broker for the replica at the given index. It prefers the rack with the fewest other replicas of the
// partition, then the broker with the lowest load.
func (p *planner) best(part *plannedPartition, at int) (int32, bool) {
	var candidates []int32
	for _, id := range p.usable {
		if !slices.Contains(part.to, id) {
			candidates = append(candidates, id)
		}
	}
	if len(candidates) == 0 {
		return 0, false
	}
	return slices.MinFunc(candidates, func(a, b int32) int {
		return cmp.Or(cmp.Compare(p.sharing(part, at, a), p.sharing(part, at, b)), cmp.Compare(p.load[a], p.load[b]), cmp.Compare(a, b))
	}), true
}

// sharing counts the partition's other replicas in the broker's rack.
func (p *planner) sharing(part *plannedPartition, at int, broker int32) int {
	n := 0
	for i, id := range part.to {
		if i != at && p.rack[id] == p.rack[broker] {
			n++
		}
	}
	return n
}

// spreadRacks moves a replica out of a shared rack if another rack has fewer replicas of the partition.
func (p *planner) spreadRacks(part *plannedPartition) {
	for at := len(part.to) - 1; at >= 0; at-- { // move the preferred leader last
		if p.sharing(part, at, part.to[at]) == 0 {
			continue
		}
		if broker, ok := p.best(part, at); ok && p.sharing(part, at, broker) < p.sharing(part, at, part.to[at]) {
			p.replace(part, at, broker)
		}
	}
}

// levelReplicas moves replicas from the fullest brokers to the emptiest. It stops when loads differ by at most one, or
// when every further move would worsen the rack spread.
func (p *planner) levelReplicas() {
	for range len(p.parts)*len(p.usable) + 1 { // a safety bound (I20); every move reduces the imbalance
		if p.levelOnce() {
			continue
		}
		clear(p.blocked) // later moves may have unblocked a pair
		if !p.levelOnce() {
			return
		}
	}
}

// pair is the source and the destination broker of a move.
type pair struct{ from, to int32 }

// levelOnce moves one replica, trying the fullest broker first. It reports whether it found a move.
//
// A move needs a difference of at least two. Loads of 5 and 4 would only swap, and the next step would undo the move.
func (p *planner) levelOnce() bool {
	byLoad := slices.SortedFunc(slices.Values(p.usable), func(a, b int32) int {
		return cmp.Or(cmp.Compare(p.load[a], p.load[b]), cmp.Compare(a, b))
	})
	for i := len(byLoad) - 1; i > 0; i-- {
		for _, to := range byLoad[:i] {
			if p.load[byLoad[i]]-p.load[to] < 2 {
				break
			}
			way := pair{byLoad[i], to}
			if p.blocked[way] {
				continue
			}
			if p.shift(byLoad[i], to) {
				return true
			}
			p.blocked[way] = true
		}
	}
	return false
}

// shift moves one replica between two brokers without worsening the rack spread. It prefers followers, because clients
// do not notice when they move.
func (p *planner) shift(from, to int32) bool {
	var led *plannedPartition
	for k := range p.parts {
		i := (p.cursor[from] + k) % len(p.parts)
		part := p.parts[i]
		at := slices.Index(part.to, from)
		if at < 0 || slices.Contains(part.to, to) || p.sharing(part, at, to) > p.sharing(part, at, from) {
			continue
		}
		if at > 0 {
			p.cursor[from] = i
			p.replace(part, at, to)
			return true
		}
		if led == nil {
			led = part
		}
	}
	if led == nil {
		return false
	}
	p.replace(led, 0, to)
	return true
}

// levelLeaders reorders replica lists until all brokers are the preferred leader about equally often. No data is
// copied.
//
// Single swaps are not enough if the busiest and the idlest broker share no partition. For example, changing [1 2] to
// [2 1] and [2 3] to [3 2] moves one leadership from broker 1 to broker 3.
func (p *planner) levelLeaders() {
	for _, part := range p.parts {
		p.firsts[part.to[0]] = append(p.firsts[part.to[0]], part)
	}
	for range len(p.parts)*len(p.usable) + 1 { // a safety bound (I20); every pass reduces the imbalance
		if !p.passPreference() {
			return
		}
	}
}

// levelPreferences applies levelLeaders to plain replica lists, in place.
func levelPreferences(brokers []int32, lists [][]int32) {
	p := &planner{usable: brokers, led: map[int32]int{}, firsts: map[int32][]*plannedPartition{}}
	for _, list := range lists {
		p.parts = append(p.parts, &plannedPartition{to: list})
		p.led[list[0]]++
	}
	p.levelLeaders()
}

// handover is one step in a chain of swaps: broker from stops being the preferred leader of part.
type handover struct {
	part *plannedPartition
	from int32
}

// passPreference moves one preferred leadership to a broker that has at least two fewer. A breadth-first search finds
// the shortest chain of swaps. It reports whether there was one.
func (p *planner) passPreference() bool {
	byLed := slices.SortedFunc(slices.Values(p.usable), func(a, b int32) int {
		return cmp.Or(cmp.Compare(p.led[b], p.led[a]), cmp.Compare(a, b))
	})
	least := p.led[byLed[len(byLed)-1]]
	for _, source := range byLed {
		if p.led[source]-least < 2 {
			return false
		}
		reached := map[int32]handover{source: {}}
		for queue := []int32{source}; len(queue) > 0; queue = queue[1:] {
			for _, part := range p.firsts[queue[0]] {
				if part.to[0] != queue[0] {
					continue // an outdated entry
				}
				for _, id := range part.to[1:] {
					if _, seen := reached[id]; seen {
						continue
					}
					reached[id] = handover{part, queue[0]}
					if p.led[source]-p.led[id] > 1 {
						p.pass(source, id, reached)
						return true
					}
					queue = append(queue, id)
				}
			}
		}
	}
	return false
}

// pass applies the chain of swaps from source to target.
//
// Each broker inside the chain gains one leadership and loses one, so only the counts at the two ends change.
func (p *planner) pass(source, target int32, reached map[int32]handover) {
	p.led[source]--
	p.led[target]++
	for id := target; id != source; id = reached[id].from {
		to := reached[id].part.to
		at := slices.Index(to, id)
		to[0], to[at] = to[at], to[0]
		p.firsts[id] = append(p.firsts[id], reached[id].part)
	}
}
