// Command sim runs a whole cluster in one goroutine and in virtual time. It checks the invariants of
// docs/internals/invariants.md after every step.
//
// The logic is the real code: the fold, the controller, broker liveness and lifecycle, partitions with their logs,
// and the coordinators of transactions and groups.
// Raft, the network, disks, the clock and clients are models (docs/internals/design/tools.md#simulator). Runs are
// deterministic, so a failing seed fails again under a debugger.
//
//	sim -seeds 1000          runs random seeds and stops at the first failure
//	sim -seed 42             runs one seed
//	sim -seed 42 -plant X    runs it with a deliberate bug; the run must fail
//
// A failing run prints its last events. The simulator then shrinks it to fewer steps and faults.
package main

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

func main() {
	f := flags{out: os.Stdout}
	f.parse()
	if !f.run() {
		os.Exit(1)
	}
}

// run runs the requested seeds and reports whether all passed.
func (f *flags) run() bool {
	if f.seed != 0 {
		return f.one(f.seed)
	}
	start := f.start
	if start == 0 {
		start = rand.Uint64N(1<<40) + 1
	}
	f.say("seeds from %d", start)
	began, held := time.Now(), 0
	for ; held < f.seeds && (f.seconds == 0 || time.Since(began) < time.Duration(f.seconds)*time.Second); held++ {
		if !f.one(start + uint64(held)) {
			return false
		}
	}
	f.say("%d seeds passed in %s", held, time.Since(began).Round(time.Second))
	return true
}

// say writes a line of the result.
func (f *flags) say(format string, args ...any) {
	if _, err := fmt.Fprintf(f.out, format+"\n", args...); err != nil {
		panic(err) // the result cannot be printed
	}
}

// flags of the command.
type flags struct {
	out                     io.Writer
	seed, start             uint64
	seeds, steps, seconds   int
	duration, elections     time.Duration
	plant, without          string
	verbose, trace, noSmall bool
	outages, transactions   bool
	restore                 bool
}

func (f *flags) parse() {
	flag.Uint64Var(&f.seed, "seed", 0, "run only this seed")
	flag.Uint64Var(&f.start, "start", 0, "first seed; 0 picks a random one")
	flag.IntVar(&f.seeds, "seeds", 20, "number of seeds")
	flag.IntVar(&f.seconds, "seconds", 0, "stop after this many seconds of real time; 0 runs all seeds")
	flag.IntVar(&f.steps, "steps", 0, "number of events before all faults are healed; 0 means 90 s of virtual time")
	flag.DurationVar(&f.duration, "duration", 0, "virtual time before all faults are healed")
	flag.DurationVar(&f.elections, "elections", 0,
		"mean pause between requests and disk reports that move leaders; 0 sends none")
	flag.StringVar(&f.plant, "plant", "", "deliberate bug to enable, to test the checkers")
	flag.StringVar(&f.without, "without", "",
		"comma-separated list of things to disable: fault numbers, moves, configs, directories, deletes")
	flag.BoolVar(&f.outages, "outages", false,
		"inject mostly power failures, and leave out the clients that create topics")
	flag.BoolVar(&f.transactions, "transactions", false,
		"run transactions and a KIP-848 group instead of the other clients")
	flag.BoolVar(&f.restore, "restore", false, "end the faults with a restore of the quorum from an old snapshot")
	flag.BoolVar(&f.verbose, "v", false, "print a summary of each run")
	flag.BoolVar(&f.trace, "trace", false, "print every event")
	flag.BoolVar(&f.noSmall, "no-shrink", false, "do not shrink a failing run")
	flag.Parse()
}

func (f *flags) options(seed uint64) Options {
	o := DefaultOptions(seed)
	if f.outages {
		o = o.withOutages()
	}
	if f.transactions {
		o = o.withTransactions()
	}
	o.Steps, o.Plant, o.Elections = f.steps, Plant(f.plant), f.elections
	if f.restore {
		o = o.withRestore()
	}
	if f.duration > 0 {
		o.Duration = f.duration
	}
	o.Without = parseWithout(f.without)
	return o
}

// one runs a seed and reports whether it passed.
func (f *flags) one(seed uint64) bool {
	o := f.options(seed)
	s := New(o)
	if f.trace {
		s.trace.live = f.out
	}
	v := s.Run()
	if f.verbose {
		f.say("seed %d: %s", seed, s.Summary())
	}
	if v == nil {
		return true
	}
	f.say("%s\nseed %d breaks %s", strings.Join(s.Trace(), "\n"), seed, v)
	if !f.noSmall {
		small, last := Shrink(o, v)
		f.say("smaller: sim -seed %d -outages=%t -transactions=%t -restore=%t -elections %s -steps %d -without '%s' -plant '%s'\n%s", seed, f.outages, f.transactions, f.restore, f.elections, small.Steps, formatWithout(small.Without), small.Plant, last)
	}
	return false
}

// Summary returns the statistics of a run in one line.
func (s *Sim) Summary() string {
	st := s.stats
	return fmt.Sprintf("%d steps, %d entries, %d faults, %d directories lost, %d twins, %d/%d records acknowledged, %d read, %d commits, %d interrupted, %d offsets fetched, %d assignments, admin %v, operators %v, %d truncations, %d excused, %d deletions, %d wiped, elections %v, %d records given up, %d in stray/, dropped %v, fenced %v, %d probes, checked %d (%d undecided), trace %x",
		s.step, st.entries, st.faults, st.directories, st.twins, st.acked, st.produced, st.consumed, st.commits,
		st.interrupted, st.fetched, st.assignments, st.adminOps, st.petitions, st.truncations, st.excused, st.deletions,
		st.wiped, st.elections, st.givenUp, st.strayed, st.dropped, st.fencings,
		st.probes, st.historiesChecked, st.undecided, s.trace.hash.Sum64())
}
