package balancing

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
)

// start is a cluster before balancing. A broker's id is its index.
type start struct {
	kind    string
	brokers []brokerStart
	topics  [][]partition
}

type brokerStart struct {
	rack string
	// capacity is the size of the disk. It is small if the disk can limit the balance.
	capacity int64
	small    bool
	// dead brokers stop for good, and removed ones are removed by an operator.
	dead, removed bool
}

func (b brokerStart) gone() bool { return b.dead || b.removed }

type partition struct {
	size     int64
	replicas []int32
}

// kinds are the reasons to balance. A mixed start has new brokers, a dead one and a small disk.
var kinds = []string{"fourth", "joined", "dead", "removed", "full", "skewed", "racks", "mixed"}

func pick[T any](dice *rand.Rand, choices ...T) T { return choices[dice.IntN(len(choices))] }

func randomStart(seed uint64) *start {
	dice := rand.New(rand.NewPCG(seed, 0xba1))
	s := &start{kind: kinds[seed%uint64(len(kinds))]}
	old, joined := 4+dice.IntN(5), 0
	racks := pick(dice, "", "", "ab", "abc", "abc", "abca", "abcd")
	switch s.kind {
	case "fourth":
		old, joined, racks = 3, 1, ""
	case "joined", "mixed":
		joined = 1 + dice.IntN(3)
	case "racks":
		racks = pick(dice, "ab", "abc", "abca", "abcd")
	}
	for id := range old + joined {
		b := brokerStart{capacity: 1 << 50}
		if racks != "" {
			b.rack = racks[id%len(racks):][:1]
		}
		s.brokers = append(s.brokers, b)
	}
	lose := s.kind == "dead" || s.kind == "removed" || s.kind == "mixed"
	for range 4 + dice.IntN(12) {
		factor := pick(dice, 1, 2, 3, 3, 3)
		if lose && s.kind != "removed" {
			factor = max(factor, 2) // the only replica cannot be copied from a dead broker
		}
		s.addTopic(dice, old, factor)
	}
	order := dice.Perm(old)
	if lose {
		s.brokers[order[0]].removed, s.brokers[order[0]].dead = s.kind == "removed", s.kind != "removed"
	}
	if s.kind == "full" || s.kind == "mixed" {
		b := &s.brokers[order[1]]
		b.small, b.capacity = true, max(s.bytes(s.topics)[order[1]], 1<<20)*100/int64(pick(dice, 70, 82, 88, 95))
	}
	return s
}

// addTopic places a topic on the first brokers. Sizes differ by a factor of up to 100 between topics. Within a topic
// they are nearly equal, differ somewhat, or follow a few hot keys. One topic in ten is empty.
func (s *start) addTopic(dice *rand.Rand, brokers, factor int) {
	size, spread := 1e8*math.Pow(100, dice.Float64()), pick(dice, 0.02, 0.3, 0.8)
	if dice.IntN(10) == 0 {
		size = 0
	}
	topic := make([]partition, pick(dice, 1, 1, 3, 6, 8, 12, 12, 24, 30))
	used := make([]float64, brokers)
	for i := range topic {
		topic[i].size = int64(size * math.Exp(spread*dice.NormFloat64()))
		for range factor {
			id := s.place(dice, topic[i].replicas, used)
			topic[i].replicas = append(topic[i].replicas, id)
			used[id]++
		}
	}
	s.topics = append(s.topics, topic)
}

// place chooses the broker of a replica: in another rack and with few replicas of the topic, unless the start says
// otherwise.
func (s *start) place(dice *rand.Rand, taken []int32, used []float64) int32 {
	best, lowest := int32(0), math.Inf(1)
	for id := range int32(len(used)) {
		score := used[id] + dice.Float64()
		if s.kind == "skewed" {
			score = float64(id+2) * dice.Float64()
		}
		for _, other := range taken {
			if s.kind != "racks" && s.brokers[other].rack == s.brokers[id].rack {
				score += 1000
			}
		}
		if score < lowest && !slices.Contains(taken, id) {
			best, lowest = id, score
		}
	}
	return best
}

func topicName(i int) string { return fmt.Sprintf("t%02d", i) }

// bytes returns the bytes of each broker in an assignment.
func (s *start) bytes(topics [][]partition) []int64 {
	sums := make([]int64, len(s.brokers))
	for _, topic := range topics {
		for _, p := range topic {
			for _, id := range p.replicas {
				sums[id] += p.size
			}
		}
	}
	return sums
}

// counts returns each broker's number of replicas of a topic.
func (s *start) counts(topic []partition) []int64 {
	counts := make([]int64, len(s.brokers))
	for _, p := range topic {
		for _, id := range p.replicas {
			counts[id]++
		}
	}
	return counts
}

// sharing counts the pairs of replicas that share a rack, and the most replicas in one rack.
func (s *start) sharing(replicas []int32) (pairs, most int) {
	for i, id := range replicas {
		n := 0
		for _, other := range replicas[:i] {
			if s.brokers[other].rack == s.brokers[id].rack {
				n++
			}
		}
		pairs, most = pairs+n, max(most, n+1)
	}
	return pairs, most
}
