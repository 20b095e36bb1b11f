package planner_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

const planGiB = int64(1) << 30

// planFixture is a cluster with sizes and disks. The ids of its brokers start at 1.
type planFixture struct {
	*world
	sizes map[fsm.PartitionID]int64
	// capacity and other, the size of other files, are by broker. The default capacity is 100 TiB.
	capacity, other map[int32]int64
}

// newPlanFixture starts one broker for each letter of racks. A dot is a broker without a rack.
func newPlanFixture(tb testing.TB, racks string) *planFixture {
	f := &planFixture{world: newWorld(tb), sizes: map[fsm.PartitionID]int64{}, capacity: map[int32]int64{}, other: map[int32]int64{}}
	for i, rack := range racks {
		if rack != '.' {
			f.racks[int32(i+1)] = string(rack)
		}
		f.up(int32(i + 1))
		f.capacity[int32(i+1)] = 100 << 40
	}
	return f
}

// topic creates a topic of n partitions. place returns the size and the replicas of each.
func (f *planFixture) topic(name string, n int, place func(i int) (int64, []int32)) {
	sizes, lists := make([]int64, n), make([][]int32, n)
	for i := range n {
		sizes[i], lists[i] = place(i)
	}
	f.create(name, lists...)
	for i, size := range sizes {
		f.sizes[f.key(name, i)] = size
	}
}

// striped places partitions of one size on the first brokers in turn.
func striped(size int64, brokers, factor int) func(int) (int64, []int32) {
	return func(i int) (int64, []int32) {
		var ids []int32
		for k := range factor {
			ids = append(ids, int32((i+k)%brokers+1))
		}
		return size, ids
	}
}

func (f *planFixture) key(name string, i int) fsm.PartitionID {
	topic, _ := f.img.TopicByName(name)
	return fsm.PartitionID{Topic: topic.ID(), Partition: int32(i)}
}

// usage returns what the brokers would report. Running copies have not begun.
func (f *planFixture) usage() planner.Usage {
	u := planner.Usage{Sizes: f.sizes, Directories: map[int32][]planner.DirectoryUsage{}}
	for id, capacity := range f.capacity {
		free := capacity - f.other[id]
		for key := range f.img.PartitionsOf(id) {
			if p, _ := f.img.Partition(key); !slices.Contains(p.Adding, id) {
				free -= f.sizes[key]
			}
		}
		u.Directories[id] = []planner.DirectoryUsage{{Capacity: capacity, Free: free}}
	}
	return u
}

func (f *planFixture) planWith(u planner.Usage, o planner.PlanOptions) *planner.Proposal {
	f.tb.Helper()
	p, err := planner.Plan(f.img, u, o)
	if err != nil {
		f.tb.Fatal(err)
	}
	return p
}

func (f *planFixture) plan(o planner.PlanOptions) *planner.Proposal { return f.planWith(f.usage(), o) }

// set writes a change of one partition.
func (f *planFixture) set(id fsm.PartitionID, c *metadatav1.PartitionChange) {
	c.TopicId, c.PartitionId = id.Topic.Bytes(), id.Partition
	f.write(&metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: c}})
}

// finish completes moves at once.
func (f *planFixture) finish(moves ...planner.Move) {
	for _, m := range moves {
		to := &metadatav1.BrokerIDs{Ids: m.To}
		f.set(m.ID, &metadatav1.PartitionChange{Replicas: to, Isr: to, Leader: &m.To[0]})
	}
}

// begin starts a move.
func (f *planFixture) begin(m planner.Move) {
	removing := slices.DeleteFunc(slices.Clone(m.From), func(id int32) bool { return slices.Contains(m.To, id) })
	f.set(m.ID, &metadatav1.PartitionChange{
		Replicas:       &metadatav1.BrokerIDs{Ids: slices.Concat(m.To, removing)},
		AddingReplicas: &metadatav1.BrokerIDs{Ids: m.Added()}, RemovingReplicas: &metadatav1.BrokerIDs{Ids: removing},
	})
}

// balance finishes a plan, and checks that the next one is empty.
func (f *planFixture) balance(o planner.PlanOptions) *planner.Proposal {
	f.tb.Helper()
	p := f.plan(o)
	f.finish(p.Moves...)
	f.wantNoMoves(f.plan(o))
	return p
}

func (f *planFixture) wantNoMoves(p *planner.Proposal) {
	f.tb.Helper()
	if len(p.Moves) > 0 {
		f.tb.Fatalf("expected no moves, got %d; the first is %+v", len(p.Moves), p.Moves[0])
	}
}

// replicasOf counts a topic's replicas on each broker.
func (f *planFixture) replicasOf(name string) []int {
	counts := make([]int, len(f.capacity))
	topic, _ := f.img.TopicByName(name)
	for _, p := range topic.Partitions() {
		for _, id := range p.Replicas {
			counts[id-1]++
		}
	}
	return counts
}

func level(list []int) bool { return slices.Max(list)-slices.Min(list) <= 1 }

// bytesGap returns how much the emptiest broker differs from the fullest after a plan.
func bytesGap(brokers []planner.BrokerPlan) float64 {
	low, high := int64(math.MaxInt64), int64(0)
	for _, b := range brokers {
		low, high = min(low, b.After.Bytes), max(high, b.After.Bytes)
	}
	return 1 - float64(low)/float64(high)
}

func problemsOf(p *planner.Proposal) string {
	var texts []string
	for _, problem := range p.Problems {
		texts = append(texts, fmt.Sprintf("%s broker=%d partitions=%d", problem.Code, problem.Broker, problem.Partitions))
	}
	return strings.Join(texts, "; ")
}

// A planner that only counts gave the new broker all of the first topics and nothing of the last.
func TestFourthBrokerGetsItsShareOfEveryTopicAndOfTheBytes(t *testing.T) {
	t.Parallel()
	topics := []struct {
		name       string
		partitions int
		size       int64
	}{{"__offsets", 50, 0}, {"big", 4, 16 << 20}, {"load", 12, 9 << 20}, {"orders", 6, 1 << 20}, {"small", 3, 900}}
	for factor := 1; factor <= 3; factor++ {
		f := newPlanFixture(t, "....")
		for _, topic := range topics {
			f.topic(topic.name, topic.partitions, striped(topic.size, 3, factor))
		}
		p := f.balance(planner.PlanOptions{})
		for _, topic := range topics {
			if counts := f.replicasOf(topic.name); !level(counts) {
				t.Errorf("factor %d: %s has %v replicas", factor, topic.name, counts)
			}
		}
		if gap := bytesGap(p.Brokers); gap > 0.1 || p.Bytes() != p.Brokers[3].After.Bytes {
			t.Errorf("factor %d: copied %d bytes for %+v", factor, p.Bytes(), p.Brokers)
		}
		for _, b := range p.Brokers {
			if factor > 1 && (b.After.Leaders < 18 || b.After.Leaders > 19) { // a single replica has no order
				t.Errorf("factor %d: broker %d leads %d of 75 partitions", factor, b.ID, b.After.Leaders)
			}
		}
	}
}

func TestEachMoveHasItsReason(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		racks    string
		lists    [][]int32
		options  planner.PlanOptions
		capacity int64
		want     string
	}{
		{"...", [][]int32{{1, 2}}, planner.PlanOptions{Dead: []int32{2}}, 0, "[1 3] broker_dead: broker 2 is dead and has 1 replica"},
		{"...", [][]int32{{1, 2}}, planner.PlanOptions{
			Exclude: []int32{1},
		}, 0, "[3 2] broker_removed: broker 1 is being removed and has 1 replica"},
		{"aab", [][]int32{{1}}, planner.PlanOptions{Replicas: 2}, 0, "[1 3] replication_factor: the partition has 1 replica and needs 2"},
		{"aab", [][]int32{{1, 2}}, planner.PlanOptions{}, 0, `[1 3] rack_spread: 2 of the 2 replicas are in rack "a"`},
		{"..", [][]int32{{1}}, planner.PlanOptions{}, 10, "[2] disk_full: a disk of broker 1 is 90 % full; the limit is 80 %"},
		{"..", [][]int32{{1}, {1}}, planner.PlanOptions{}, 0, "[2] topic_spread: broker 1 has 2 replicas of foo and broker 2 has 0"},
		{"..", [][]int32{{1, 2}, {1, 2}}, planner.PlanOptions{}, 0, "[2 1] leaders_even: preferred leaders are being evened out: broker 1 has 2 of foo and broker 2 has 0"},
	} {
		f := newPlanFixture(t, c.racks)
		f.topic("foo", len(c.lists), func(i int) (int64, []int32) { return 9 * planGiB, c.lists[i] })
		if c.capacity > 0 {
			f.capacity[1] = c.capacity * planGiB
		}
		moves := f.balance(c.options).Moves
		if len(moves) != 1 || fmt.Sprintf("%v %s: %s", moves[0].To, moves[0].Code, moves[0].Reason) != c.want {
			t.Errorf("expected %s, got %+v", c.want, moves)
		}
	}
}

func TestPlanSaysWhatItCannotFix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		racks   string
		prepare func(*planFixture)
		options planner.PlanOptions
		moves   int
		want    string
	}{
		{"..", nil, planner.PlanOptions{Exclude: []int32{2}}, 0, "too_few_brokers broker=2 partitions=2"},
		{"..", nil, planner.PlanOptions{Replicas: 3}, 0, "too_few_brokers broker=-1 partitions=2"},
		{"...", func(f *planFixture) {
			f.capacity[3] = 23 * planGiB
		}, planner.PlanOptions{Exclude: []int32{2}}, 1, "no_room broker=2 partitions=1"},
		{"...", func(f *planFixture) {
			f.capacity[3] = 23 * planGiB
		}, planner.PlanOptions{Dead: []int32{2}}, 2, "disk_full broker=3 partitions=0"},
		{"aba", nil, planner.PlanOptions{Exclude: []int32{2}}, 2, "too_few_racks broker=2 partitions=2"},
		{"abab", func(f *planFixture) { f.fence(4) }, planner.PlanOptions{
			Exclude: []int32{2}, ForcedOnly: true,
		}, 0, "too_few_racks broker=2 partitions=2"},
		{"abab", func(f *planFixture) { f.fence(4) }, planner.PlanOptions{
			Dead: []int32{2}, ForcedOnly: true,
		}, 0, "too_few_racks broker=2 partitions=2"},
		{"...", func(f *planFixture) {
			f.set(f.key("foo", 0), &metadatav1.PartitionChange{Leader: new(fsm.NoLeader)})
		}, planner.PlanOptions{Exclude: []int32{2}, ForcedOnly: true}, 1, "offline broker=2 partitions=1"},
	} {
		f := newPlanFixture(t, c.racks)
		f.topic("foo", 2, striped(10*planGiB, 2, 2))
		if c.prepare != nil {
			c.prepare(f)
		}
		if p := f.plan(c.options); len(p.Moves) != c.moves || problemsOf(p) != c.want {
			t.Errorf("expected %d moves and %s, got %+v and %+v", c.moves, c.want, p.Moves, p.Problems)
		}
	}
	_, err := planner.Plan(newWorld(t).img, planner.Usage{}, planner.PlanOptions{Topics: []string{"nope"}})
	if err == nil {
		t.Error("a topic that does not exist is accepted")
	}
}

// singles creates topics of one partition and one replica on a broker.
func (f *planFixture) singles(broker int32, n int, size int64) {
	for range n {
		f.topic(fmt.Sprint("single", f.img.NumTopics()), 1, func(int) (int64, []int32) { return size, []int32{broker} })
	}
}

func TestBytesStartMovesAtTenPercentAndEndThemAtSeven(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.singles(1, 50, planGiB)
	f.singles(2, 46, planGiB)
	f.wantNoMoves(f.plan(planner.PlanOptions{}))
	f.singles(1, 6, planGiB)
	p := f.plan(planner.PlanOptions{})
	if len(p.Moves) != 4 || p.Moves[0].Reason != "broker 1 holds 56.0 GiB and broker 2 holds 46.0 GiB" {
		t.Fatalf("%+v", p.Moves)
	}
	for _, m := range p.Moves[:3] {
		f.begin(m)
	}
	if rest := f.plan(planner.PlanOptions{}).Moves; len(rest) != 1 { // 53 and 49 are within 10 %
		t.Fatalf("the plan does not continue while moves run: %+v", rest)
	}
}

func TestTinyAndUnknownSizesAreCounted(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.singles(1, 4, 90_000)
	f.singles(2, 4, 10)
	f.wantNoMoves(f.plan(planner.PlanOptions{}))
	f.singles(2, 4, planGiB)
	u := f.usage()
	delete(u.Directories, 1)
	p := f.planWith(u, planner.PlanOptions{})
	if !p.CountsOnly || len(p.Moves) != 2 || p.Moves[0].Reason != "broker 2 has 8 replicas and broker 1 has 4" {
		t.Fatalf("%+v", p)
	}
}

func TestPartitionOfUnknownSizeIsAverage(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.topic("foo", 2, striped(planGiB, 2, 1))
	u := f.usage()
	delete(u.Sizes, f.key("foo", 0))
	if p := f.planWith(u, planner.PlanOptions{Exclude: []int32{1}}); p.Bytes() != planGiB {
		t.Fatalf("%+v", p)
	}
}

func TestHugePartitionStaysAndOthersMakeWay(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "...")
	f.singles(1, 1, 1000*planGiB)
	f.singles(1, 3, 1000)
	f.singles(2, 8, planGiB)
	p := f.balance(planner.PlanOptions{})
	if p.Bytes() != 4*planGiB || p.Brokers[2].After.Bytes != 4*planGiB {
		t.Fatalf("%+v", p)
	}
}

func TestSwapEvensOutBytesAndKeepsTheSpread(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.topic("foo", 4, func(i int) (int64, []int32) { return []int64{10, 1, 10, 2}[i] * planGiB, []int32{int32(i%2 + 1)} })
	if p := f.balance(planner.PlanOptions{}); p.Bytes() != 11*planGiB || !level(f.replicasOf("foo")) {
		t.Fatalf("%+v", p)
	}
}

func TestRacksOfUnequalSizeAreEvenInside(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "abccc")
	f.topic("foo", 12, striped(planGiB, 3, 3))
	f.balance(planner.PlanOptions{})
	if got := f.replicasOf("foo"); !slices.Equal(got, []int{12, 12, 4, 4, 4}) {
		t.Fatal(got)
	}
}

func TestFirstBrokerWithARackDoesNotGetEverything(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "a...")
	f.topic("foo", 8, striped(planGiB, 4, 2))
	f.wantNoMoves(f.plan(planner.PlanOptions{}))
}

func TestSomeReplicasMakeOnlyForcedMoves(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "...")
	f.topic("foo", 6, striped(planGiB, 2, 1))
	settled := map[fsm.PartitionID]bool{}
	for id := range f.sizes {
		settled[id] = true
	}
	for _, o := range []planner.PlanOptions{{Settled: settled}, {ManualTopics: []string{"foo"}}, {ForcedOnly: true}} {
		f.wantNoMoves(f.plan(o))
		o.Dead = []int32{1}
		if p := f.plan(o); len(p.Moves) != 3 || p.Brokers[2].After.Replicas != 3 {
			t.Errorf("%+v: %+v", o, p)
		}
	}
	f.topic("bar", 3, striped(planGiB, 3, 1))
	if p := f.plan(planner.PlanOptions{Topics: []string{"bar"}, Exclude: []int32{1}}); len(p.Moves) != 1 ||
		p.Moves[0].Topic != "bar" {
		t.Errorf("%+v", p.Moves)
	}
}

func TestRunningMoveCountsAsFinishedUnlessItsTargetDies(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "...")
	f.topic("foo", 2, striped(planGiB, 1, 1))
	m := f.plan(planner.PlanOptions{}).Moves[0]
	f.begin(m)
	f.wantNoMoves(f.plan(planner.PlanOptions{}))
	moves := f.plan(planner.PlanOptions{Dead: m.To}).Moves
	if len(moves) != 1 || moves[0].ID != m.ID || moves[0].To[0] != 5-m.To[0] {
		t.Fatalf("%+v after %+v", moves, m)
	}
}

// randomPlanFixture has up to eight brokers, and replicas in random places.
func randomPlanFixture(tb testing.TB, dice *rand.Rand) *planFixture {
	brokers, racks := 3+dice.IntN(6), dice.IntN(4)
	names := strings.Repeat(".", brokers)
	if racks > 0 {
		names = strings.Repeat("abc"[:racks], brokers)[:brokers]
	}
	f := newPlanFixture(tb, names)
	for i := range 1 + dice.IntN(5) {
		factor := 1 + dice.IntN(3)
		f.topic(fmt.Sprint("t", i), 1+dice.IntN(20), func(int) (int64, []int32) {
			var ids []int32
			for _, k := range dice.Perm(brokers)[:factor] {
				ids = append(ids, int32(k+1))
			}
			return dice.Int64N(planGiB), ids
		})
	}
	return f
}

func TestRandomPlansAreDeterministicAndFollowTheRules(t *testing.T) {
	t.Parallel()
	dice := rand.New(rand.NewPCG(3, 4))
	for run := range 100 {
		f := randomPlanFixture(t, dice)
		p := f.plan(planner.PlanOptions{})
		if !reflect.DeepEqual(p, f.plan(planner.PlanOptions{})) {
			t.Fatalf("run %d: two plans differ", run)
		}
		f.finish(p.Moves...)
		racks := map[string]bool{}
		for id := range f.capacity {
			racks[f.racks[id]] = true
		}
		for topic := range f.img.Topics() {
			for i, part := range topic.Partitions() {
				used := map[string]bool{}
				for _, id := range part.Replicas {
					used[f.racks[id]] = true
				}
				if len(used) != min(len(part.Replicas), len(racks)) {
					t.Fatalf("run %d: %s-%d is on %v", run, topic.Name(), i, part.Replicas)
				}
			}
			if counts := f.replicasOf(topic.Name()); len(racks) == 1 && !level(counts) {
				t.Fatalf("run %d: %s has %v replicas", run, topic.Name(), counts)
			}
			if leaders := f.leadersOf(topic.Name()); len(racks) == 1 && !level(leaders) {
				t.Fatalf("run %d: %s has %v leaders", run, topic.Name(), leaders)
			}
		}
		for _, m := range f.plan(planner.PlanOptions{}).Moves {
			t.Fatalf("run %d: the plan after the plan has %+v", run, m)
		}
	}
}

// After LevelPreferences, no swap within a list improves the balance, and every list has its original members.
func TestPreferencesAreLevelled(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		brokers := []int32{1, 2, 3, 4, 5}
		lists := make([][]int32, rapid.IntRange(1, 60).Draw(t, "partitions"))
		before := make([][]int32, len(lists))
		for i := range lists {
			lists[i] = rapid.SliceOfNDistinct(rapid.SampledFrom(brokers), 1, 4, rapid.ID[int32]).Draw(t, "replicas")
			before[i] = slices.Sorted(slices.Values(lists[i]))
		}
		planner.LevelPreferences(brokers, lists)
		led := map[int32]int{}
		for i, list := range lists {
			led[list[0]]++
			if !slices.Equal(slices.Sorted(slices.Values(list)), before[i]) {
				t.Fatalf("%v has other members than %v", list, before[i])
			}
		}
		for _, list := range lists {
			for _, id := range list[1:] {
				if led[list[0]]-led[id] > 1 {
					t.Fatalf("broker %d is preferred %d times and broker %d, which shares %v, %d times",
						list[0], led[list[0]], id, list, led[id])
				}
			}
		}
	})
}
