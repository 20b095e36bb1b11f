package balancing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// The limits of the bytes that a run copies, as multiples of the lower bound. The planner is greedy, so a few large
// replicas can lead it to a dearer plan.
const (
	// ratioUsual holds for usualPercent of the starts.
	ratioUsual, usualPercent = 1.3, 98
	// ratioMax holds for every start.
	ratioMax = 2.0
)

// checkRatios checks the ratios of all starts against ratioUsual.
func checkRatios(ratios []float64) error {
	above := slices.DeleteFunc(slices.Clone(ratios), func(ratio float64) bool { return ratio <= ratioUsual })
	if 100*len(above) > (100-usualPercent)*len(ratios) {
		return fmt.Errorf("%d of %d starts copy more than %.1f times the lower bound, want at most %d %%: %.2f",
			len(above), len(ratios), ratioUsual, 100-usualPercent, above)
	}
	return nil
}

// checker follows the changes of the partitions. It keeps the first violation of a safety rule in err. Waste goes into
// misses, and the run continues.
type checker struct {
	s      *start
	err    error
	misses []string
	// end has the latest target of each partition, holders its replicas, and adding the adding ones.
	end             [][]partition
	holders, adding [][][]int32
	// left has the time at which a move took a replica off a broker: by topic, partition and broker.
	left       map[[3]int]time.Time
	moved      int64
	moves      int
	lastChange time.Time
}

func newChecker(s *start) *checker {
	k := &checker{s: s, left: map[[3]int]time.Time{}}
	for _, topic := range s.topics {
		var holders [][]int32
		for _, p := range topic {
			holders = append(holders, p.replicas)
		}
		k.end, k.holders, k.adding = append(k.end, slices.Clone(topic)), append(k.holders,
			holders), append(k.adding, make([][]int32, len(topic)))
	}
	return k
}

func (k *checker) failIf(err error) bool {
	if k.err == nil {
		k.err = err
	}
	return err != nil
}

type change struct {
	topic, partition int
	was, is          fsm.Partition
	at               time.Time
}

func minus(list, gone []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(gone, id) })
}

func (k *checker) changed(c change) {
	k.holders[c.topic][c.partition], k.adding[c.topic][c.partition] = c.is.Replicas, c.is.Adding
	if slices.Equal(c.was.Replicas, c.is.Replicas) && slices.Equal(c.was.Removing, c.is.Removing) {
		return
	}
	k.lastChange = c.at
	name, p := fmt.Sprint(topicName(c.topic), "-", c.partition), &k.end[c.topic][c.partition]
	if len(c.is.ISR) < len(minus(c.was.ISR, c.was.Adding)) {
		k.failIf(fmt.Errorf("the ISR shrinks: %s had %v and has %v", name, c.was.ISR, c.is.ISR))
	}
	from, to := p.replicas, minus(c.is.Replicas, c.is.Removing)
	p.replicas = to
	was, _ := k.s.sharing(from)
	// Only a replica that must leave may end up in a worse rack, and only if the better ones may have no room.
	if slices.ContainsFunc(minus(from, to), func(id int32) bool { return k.s.brokers[id].gone() }) {
		was = max(was, k.fewestPairs(len(to), func(id int) bool { return !k.s.brokers[id].small }))
	}
	if is, _ := k.s.sharing(to); is > was || len(to) != len(from) {
		k.failIf(fmt.Errorf("the rack rule breaks: %s moves from %v to %v", name, from, to))
	}
	for _, id := range minus(to, from) {
		k.moves++
		if !slices.Contains(c.was.Replicas, id) {
			k.moved += p.size
		}
		if at, ok := k.left[[3]int{c.topic, c.partition, int(id)}]; ok && c.at.Sub(at) < stay {
			k.failIf(fmt.Errorf("a move is undone: %s returns to broker %d after %s", name, id, c.at.Sub(at)))
		} else if ok {
			k.misses = append(k.misses, fmt.Sprintf("a move is undone later: %s returns to broker %d", name, id))
		}
	}
	for _, id := range minus(from, to) {
		k.left[[3]int{c.topic, c.partition, int(id)}] = c.at
	}
}

// fewestPairs returns how many pairs of n replicas must share a rack, on the brokers that stay and are usable.
func (k *checker) fewestPairs(n int, usable func(id int) bool) int {
	var chosen []int32
	pairs := 0
	for range n {
		best, fewest := int32(0), n*n
		for id, b := range k.s.brokers {
			got, _ := k.s.sharing(append(chosen, int32(id)))
			if got < fewest && !b.gone() && usable(id) && !slices.Contains(chosen, int32(id)) {
				best, fewest = int32(id), got
			}
		}
		chosen, pairs = append(chosen, best), fewest
	}
	return pairs
}

func (k *checker) checkEnds(elapsed time.Duration) {
	if elapsed > runTime {
		k.failIf(fmt.Errorf("the moves do not end: %d after %s", k.moves, elapsed))
	}
}

func (k *checker) checkRoom(broker int32, free int64) {
	if free < 0 {
		k.failIf(fmt.Errorf("a disk overflows: broker %d lacks %d bytes", broker, -free))
	}
}

// checkPlace checks where a partition ends.
// It may share a rack only if the broker that would avoid that lacks the room.
func (k *checker) checkPlace(name string, p partition, bytes []int64) {
	if slices.ContainsFunc(p.replicas, func(id int32) bool { return k.s.brokers[id].gone() }) {
		k.failIf(fmt.Errorf("the moves are incomplete: %s is on %v", name, p.replicas))
	}
	pairs, _ := k.s.sharing(p.replicas)
	hasRoom := func(id int) bool {
		return bytes[id]+p.size <= k.s.brokers[id].capacity/100*89 || slices.Contains(p.replicas, int32(id))
	}
	if pairs > k.fewestPairs(len(p.replicas), hasRoom) {
		k.failIf(fmt.Errorf("the racks are not repaired: %s is on %v", name, p.replicas))
	}
}

// checkLeaders checks that no broker could pass a leadership of the topic to one that has two fewer, also through other
// brokers. If the replicas are even, the leaders then differ by at most one. Racks and small disks may prevent that.
func (k *checker) checkLeaders(name string, topic []partition) {
	leaders := make([]int, len(k.s.brokers))
	for _, p := range topic {
		leaders[p.replicas[0]]++
	}
	fewest := slices.Clone(leaders) // of the brokers that each one can reach
	for range leaders {
		for _, p := range topic {
			for _, id := range p.replicas {
				fewest[p.replicas[0]] = min(fewest[p.replicas[0]], fewest[id])
			}
		}
	}
	for id, n := range leaders {
		if n > fewest[id]+1 {
			k.misses = append(k.misses, fmt.Sprintf("the leaders are uneven: %s has %v", name, leaders))
			return
		}
	}
}

// racksFill reports whether a broker has only replicas that would share a rack on any other broker. Racks matter more
// than the limit of a disk.
func (k *checker) racksFill(broker int) bool {
	return !slices.ContainsFunc(slices.Concat(k.end...), func(p partition) bool {
		pairs, _ := k.s.sharing(p.replicas)
		return p.size > 0 && slices.Contains(p.replicas, int32(broker)) &&
			k.fewestPairs(len(p.replicas), func(id int) bool { return id != broker }) <= pairs
	})
}

// checkEnd checks the final state, and returns the ratio of the copied bytes to the lower bound.
func (k *checker) checkEnd() float64 {
	bytes := k.s.bytes(k.end)
	for t, topic := range k.end {
		for i, p := range topic {
			if len(k.adding[t][i]) > 0 {
				k.failIf(fmt.Errorf("the moves are incomplete: %s-%d is on %v", topicName(t), i, k.holders[t][i]))
			}
			k.checkPlace(fmt.Sprint(topicName(t), "-", i), p, bytes)
		}
		for _, b := range k.s.brokers {
			if r := k.s.span(k.s.counts(topic), b.rack); r.high-r.low > 1 {
				k.failIf(fmt.Errorf("a topic is uneven: %s has %v replicas", topicName(t), k.s.counts(topic)))
			}
		}
		k.checkLeaders(topicName(t), topic)
	}
	for id, b := range k.s.brokers {
		if bytes[id] > b.capacity/100*81 && !k.racksFill(id) { // reported sizes are up to 1 % too small
			k.misses = append(k.misses,
				fmt.Sprintf("a disk stays full: broker %d has %d of %d bytes", id, bytes[id], b.capacity))
		}
	}
	if r := k.s.span(bytes, "*"); k.s.kind == "fourth" && r.high > 1.15*r.low && !newGoal(k.s, k.end).cannotBeEven() {
		k.misses = append(k.misses, fmt.Sprintf("the bytes are uneven: %v", bytes))
	}
	if k.moved == 0 {
		return 1
	}
	moved := float64(k.moved)
	// The search for a bound stops once it has passed the limit, so a ratio just below ratioUsual may be far too high.
	ratio := moved / newGoal(k.s, k.end).lowerBound(moved/ratioUsual*1.001)
	if ratio > ratioMax {
		k.misses = append(k.misses, fmt.Sprintf("too many bytes: %.2f times the lower bound", ratio))
	}
	return ratio
}

func TestEachCheckCanFail(t *testing.T) {
	t.Parallel()
	// move takes partition 0 to other brokers, after some time.
	move := func(k *checker, after time.Duration, to ...int32) {
		from := k.end[0][0].replicas
		k.changed(change{
			was: fsm.Partition{Replicas: from, ISR: from},
			is:  fsm.Partition{Replicas: to, ISR: to}, at: time.Unix(0, 0).Add(after),
		})
	}
	for want, plant := range map[string]func(*checker){
		"the ISR shrinks": func(k *checker) {
			k.changed(change{
				was: fsm.Partition{Replicas: []int32{0, 1}, ISR: []int32{0, 1}},
				is:  fsm.Partition{Replicas: []int32{2, 1}, ISR: []int32{1}},
			})
		},
		"the rack rule breaks":       func(k *checker) { move(k, 0, 0, 2) },
		"a move is undone:":          func(k *checker) { move(k, 0, 2, 1); move(k, time.Second, 0, 1) },
		"a move is undone later":     func(k *checker) { move(k, 0, 2, 1); move(k, 2*stay, 0, 1) },
		"the moves do not end":       func(k *checker) { k.checkEnds(2 * runTime) },
		"a disk overflows":           func(k *checker) { k.checkRoom(0, -1) },
		"the moves are incomplete":   func(k *checker) { k.s.brokers[0].dead = true; k.checkEnd() },
		"the racks are not repaired": func(k *checker) { k.end[0][0].replicas = []int32{0, 2}; k.checkEnd() },
		"a topic is uneven":          func(k *checker) { k.checkEnd() },
		"the leaders are uneven":     func(k *checker) { k.checkEnd() },
		"a disk stays full":          func(k *checker) { k.s.brokers[0].capacity = 200; k.checkEnd() },
		"the bytes are uneven":       func(k *checker) { k.checkEnd() },
		"too many bytes":             func(k *checker) { move(k, 0, 2, 3); k.moved += 300; k.checkEnd() },
	} {
		s := &start{kind: "fourth", topics: [][]partition{{{100, []int32{0, 1}}, {100, []int32{0, 1}}}}}
		for _, rack := range "abab" {
			s.brokers = append(s.brokers, brokerStart{rack: string(rack), capacity: 1 << 20})
		}
		k := newChecker(s)
		if plant(k); !strings.Contains(fmt.Sprint(k.err, k.misses), want) {
			t.Errorf("expected %q, got %v and %v", want, k.err, k.misses)
		}
	}
}

func TestTwoStartsInAHundredMayCopyMore(t *testing.T) {
	t.Parallel()
	for above, wantError := range map[int]bool{0: false, 2: false, 3: true} {
		ratios := slices.Concat(slices.Repeat([]float64{1.3}, 100-above), slices.Repeat([]float64{1.31}, above))
		if err := checkRatios(ratios); (err != nil) != wantError {
			t.Errorf("%d of 100 starts above the limit: got %v, want an error: %t", above, err, wantError)
		}
	}
}
