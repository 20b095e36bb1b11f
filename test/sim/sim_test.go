package main

import (
	"flag"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/skiffmq/skiff/fsm"
)

var (
	seedsFlag = flag.Uint64("sim.seeds", 3, "how many of the first seeds TestSeedsHold runs")
	hourFlag  = flag.Bool("sim.hour", false, "run an hour of a cluster of 5 quorum nodes and 10 brokers")
)

// report fails the test and prints the last events.
func report(t *testing.T, s *Sim, v *Violation) {
	t.Helper()
	t.Fatalf("%s\n%s\nseed %d breaks %s", strings.Join(s.Trace(), "\n"), s.Summary(), s.opt.Seed, v)
}

// failedSeeds have each found a fault in `make sim`, which draws new seeds. Add the next one here.
var failedSeeds = []uint64{144, 50601, 60235, 70447, 454079937334, 789330662265}

// TestManySeedsHold runs failedSeeds and 44 others. Every third one runs a second time with transactions.
func TestManySeedsHold(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: runs 50 seeds")
	}
	seeds := slices.Clone(failedSeeds)
	for seed := range uint64(44) {
		seeds = append(seeds, 2000+seed)
	}
	acked := 0
	for i, seed := range seeds {
		s := New(DefaultOptions(seed))
		if v := s.Run(); v != nil {
			report(t, s, v)
		}
		acked += s.stats.acked
		if i%3 != 0 {
			continue
		}
		s = New(DefaultOptions(seed).withTransactions())
		if v := s.Run(); v != nil {
			t.Log("this run had -transactions")
			report(t, s, v)
		}
	}
	t.Logf("%d seeds, %d records acknowledged", len(seeds), acked)
	if acked < 100*len(seeds) {
		t.Fatalf("%d records were acknowledged in %d runs: too few to prove anything", acked, len(seeds))
	}
}

// TestSeedsHold runs a fixed set of seeds.
func TestSeedsHold(t *testing.T) {
	for seed := range *seedsFlag {
		s := New(DefaultOptions(seed + 1))
		if v := s.Run(); v != nil {
			report(t, s, v)
		}
		if seed == 0 && s.stats.followerReads == 0 {
			t.Error("no follower served a consumer")
		}
	}
}

func TestSeedsHoldWithTheTimersOfProduction(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{DefaultOptions(firstProductionSeed), DefaultOptions(firstProductionSeed + 4).withTransactions()} {
		if !reflect.DeepEqual(o, o.asInProduction()) {
			t.Fatalf("seed %d has other timers: %+v", o.Seed, o)
		}
		runToEnd(t, New(o))
	}
}

// Two runs of the same seed must produce the same events.
func TestARunIsAFunctionOfItsSeed(t *testing.T) {
	for seed := range uint64(3) {
		o := DefaultOptions(seed + 1)
		o.Duration = 30 * time.Second
		once, again := New(o), New(o)
		once.Run()
		again.Run()
		if a, b := once.Summary(), again.Summary(); a != b {
			t.Fatalf("seed %d:\n%s\n%s", seed+1, a, b)
		}
	}
}

// busy returns options with several entries in flight. Only then can an entry follow a lost one.
func busy(seed uint64) Options {
	o := DefaultOptions(seed)
	o.Depth, o.Admins, o.Disk, o.Think, o.Duration = 4, 12, 60*time.Millisecond, 50*time.Millisecond, 45*time.Second
	o.Moves, o.Configs = 0, 0
	return o
}

// rough returns options with frequent faults and several directories per broker.
func rough(seed uint64) Options {
	o := DefaultOptions(seed)
	o.FaultMean, o.Directories, o.Moves, o.Configs = o.FaultMean/2, 3, 0, 0
	return o
}

// TestThePlantedFaultsAreFound adds one deliberate bug at a time. The checker must find each.
func TestThePlantedFaultsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: runs about 50 seeds")
	}
	for _, plant := range Plants {
		t.Run(string(plant), func(t *testing.T) {
			options := DefaultOptions
			switch plant {
			case SkipClaim, SkipFirst:
				options = busy
			case NeverExpire, ShrinkAlone:
				options = rough
			}
			for seed := uint64(1); seed <= 60; seed++ {
				o := options(seed)
				o.Plant = plant
				if v := New(o).Run(); v != nil {
					t.Logf("found at seed %d: %s", seed, v)
					return
				}
			}
			t.Fatal("not found in 60 seeds")
		})
	}
}

// TestAFailureIsMadeSmaller: the shrunk run violates the same invariant with fewer faults.
func TestAFailureIsMadeSmaller(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: repeats a run many times")
	}
	var o Options
	var v *Violation
	for seed := uint64(1); v == nil && seed < 20; seed++ {
		o = DefaultOptions(seed)
		o.Plant, o.Duration = ShrinkAlone, 30*time.Second
		v = New(o).Run()
	}
	if v == nil {
		t.Fatal("the planted fault was not found")
	}
	small, last := Shrink(o, v)
	again := New(small).Run()
	if again == nil || again.String() != last.String() {
		t.Fatalf("the shrunk run violates %v, but it violated %v during shrinking", again, last)
	}
	if again := parseWithout(formatWithout(small.Without)); formatWithout(again) != formatWithout(small.Without) {
		t.Fatalf("disabled %v, but parsed it back as %v", small.Without, again)
	}
	if len(small.Without) == 0 || last.Invariant != v.Invariant {
		t.Fatalf("with %d faults disabled, the run violates %s, want %s", len(small.Without), last, v)
	}
}

// The model must reject histories that are not linearizable, and accept those that are.
func TestTopicModelRejectsWrongHistories(t *testing.T) {
	a, b := fsm.UUID{1}, fsm.UUID{2}
	const never = int64(1) << 62
	op := func(call, ret int64, v verb, r result, id fsm.UUID) porcupine.Operation {
		return porcupine.Operation{Call: call, Return: ret, Input: v, Output: reply{r, id}}
	}
	for _, c := range []struct {
		name  string
		ops   []porcupine.Operation
		legal bool
	}{
		{"created twice", []porcupine.Operation{op(1, 2, create, done, a), op(3, 4, create, done, b)}, false},
		{"created twice, deleted at the same time", []porcupine.Operation{
			op(1, 2, create, done, a), op(3, 6, create, done, b), op(4, 5, remove, done, a),
		}, true},
		{"seen before it was created", []porcupine.Operation{op(1, 2, describe, done, a), op(3, 4, create, done, a)}, false},
		{"gone after it was created", []porcupine.Operation{op(1, 2, create, done, a), op(3, 4, describe, missing, fsm.UUID{})}, false},
		{"another id", []porcupine.Operation{op(1, 2, create, done, a), op(3, 4, describe, done, b)}, false},
		{"done though it was never answered", []porcupine.Operation{
			op(1, never, create, unknown, fsm.UUID{}), op(3, 4, describe, done, b),
		}, true},
		{"not done and never answered", []porcupine.Operation{
			op(1, never, create, unknown, fsm.UUID{}), op(3, 4, describe, missing, fsm.UUID{}),
		}, true},
		{"done late and twice seen", []porcupine.Operation{
			op(1, never, create, unknown, fsm.UUID{}), op(3, 4, describe, done, b), op(5, 6, describe, done, a),
		}, false},
		{"an unanswered delete explains it", []porcupine.Operation{
			op(1, 2, create, done, a), op(3, never, remove, unknown, fsm.UUID{}), op(5, 6, create, done, b),
		}, true},
	} {
		if got := porcupine.CheckOperations(topicModel, c.ops); got != c.legal {
			t.Errorf("%s: legal %v, want %v", c.name, got, c.legal)
		}
	}
}

// hour returns a large cluster. Simulating it for an hour must take less than a minute of CPU time.
func hour(seed uint64) Options {
	o := DefaultOptions(seed).asInProduction()
	o.Controllers, o.Brokers, o.DataTopics, o.Admins, o.Disk = 5, 10, 8, 3, 3*time.Millisecond
	o.Think, o.Duration = time.Second, time.Hour
	o.FaultMean, o.SegmentBytes, o.Moves, o.Configs, o.Unclean = 20*time.Second, 1<<20, 20*time.Second, 30*time.Second, false
	return o
}

func TestAnHourOfALargeCluster(t *testing.T) {
	if !*hourFlag {
		t.Skip("run `make long SUITE=hour`")
	}
	began := time.Now()
	s := New(hour(1))
	if v := s.Run(); v != nil {
		report(t, s, v)
	}
	t.Logf("an hour in %s: %s", time.Since(began).Round(time.Millisecond), s.Summary())
}

func BenchmarkVirtualMinute(b *testing.B) {
	for i := range b.N {
		o := hour(uint64(i + 1))
		o.Duration = time.Minute
		s := New(o)
		s.runFor(o.Duration)
		if s.violation != nil {
			b.Fatal(fmt.Sprint(s.violation))
		}
	}
}
