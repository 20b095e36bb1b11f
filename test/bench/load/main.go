// Command load compares the throughput, CPU time and latency of Skiff with those of Apache Kafka, of the bare copies
// (package bare), and of an earlier Skiff. `make bench SUITE=brokers` builds and runs it; `load -help` lists the flags.
//
// It starts all systems on this machine, each with three brokers, and warms up Kafka. Then it runs each load on each
// system in turns, and prints the ratios. A ratio compares two turns of one round, so a machine that becomes slower
// changes it little. suites.go defines the loads and the rows of the table.
//
// Examples:
//
//	load -skiff bin/skiff -kafka bin/kafka-libs -out runs.jsonl
//	load -skiff bin/skiff -before old/skiff -systems skiff -turn 2s -loads produce-16k,consume
//
// It needs Linux. Kafka needs Java 17 or later and 6 GB of memory, and the loads need 20 GB of disk.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

// options are the flags.
type options struct {
	suite   *suite
	loads   []load
	systems []string
	// skiff and before are binaries, and kafka is a directory of jars.
	skiff, before, kafka string
	dir, out             string
	page                 bool
	rounds               int
	turn, warmMax        time.Duration
}

func run(args []string) error {
	if len(args) == 2 && args[0] == bareCommand {
		return serveBare(args[1])
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parse(args)
	if err != nil {
		return err
	}
	all, err := readResults(o.out)
	if err != nil {
		return err
	}
	o.loads = slices.DeleteFunc(o.loads, func(l load) bool {
		done := all.first(l.name) != nil
		if done {
			fmt.Fprintf(os.Stderr, "%s: skipped, because %s has its results\n", l.name, o.out)
		}
		return done
	})
	if len(o.loads) > 0 {
		var measured results
		measured, err = measureAll(ctx, o)
		all = append(all, measured...)
	}
	if len(all) > 0 { // also after an error, for the loads before it
		_, printErr := io.WriteString(os.Stdout, o.suite.text(all))
		err = errors.Join(err, printErr)
	}
	if err != nil || !o.page {
		return err
	}
	return o.suite.publish(".", all)
}

func parse(args []string) (o options, _ error) {
	flags := flag.NewFlagSet("load", flag.ContinueOnError)
	name := flags.String("suite", "brokers", "brokers, durable, transactions or failures")
	loads := flags.String("loads", "", "run only these loads of the suite, `NAME,...`; an unknown name lists them")
	systems := flags.String("systems", "skiff,kafka,limit", "run only these systems; limit is the bare copies")
	flags.StringVar(&o.skiff, "skiff", "bin/skiff", "the `BINARY` to measure")
	flags.StringVar(&o.before, "before", "", "an earlier `BINARY` of Skiff to compare with")
	flags.StringVar(&o.kafka, "kafka", "",
		"`DIRECTORY` with the jars of Kafka and its tools; without it, Kafka and the loads with its tools are left out")
	flags.StringVar(&o.dir, "dir", os.TempDir(), "`DIRECTORY` for the data of the systems; /dev/shm excludes the disk")
	flags.StringVar(&o.out, "out", "",
		"add the results of each load to this `FILE`, and skip the loads that it has already")
	flags.BoolVar(&o.page, "page", false, "write the suite's table and chart into "+pagePath)
	flags.IntVar(&o.rounds, "rounds", 0, "turns of each system in each load (default 3; 6 in the durable suite)")
	flags.DurationVar(&o.turn, "turn", 10*time.Second, "duration of one turn")
	flags.DurationVar(&o.warmMax, "warm", 10*time.Minute, "start no new round of Kafka's warm-up after this time")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 0 || o.turn <= 0 {
		return o, errors.New("expected only flags, with a positive -rounds and -turn; -help lists them")
	}
	i := slices.IndexFunc(suites, func(s *suite) bool { return s.name == *name })
	if i < 0 {
		return o, fmt.Errorf("unknown suite %q: expected brokers, durable, transactions or failures", *name)
	}
	o.suite = suites[i]
	o.rounds = cmp.Or(o.rounds, o.suite.rounds)
	return o, errors.Join(o.selectSystems(*systems), o.selectLoads(*loads))
}

func (o *options) selectSystems(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		if name != skiff && name != kafka && name != limit {
			return fmt.Errorf("unknown system %q: expected skiff, kafka or limit", name)
		}
		if name != kafka || o.kafka != "" {
			o.systems = append(o.systems, name)
		}
	}
	if o.before != "" {
		o.systems = append(o.systems, before)
	}
	return nil
}

// selectLoads sets the named loads, or all of the suite, with their sides on the selected systems.
func (o *options) selectLoads(list string) error {
	var known []string
	for _, l := range o.suite.loads {
		known = append(known, l.name)
	}
	names := strings.Split(cmp.Or(list, strings.Join(known, ",")), ",")
	for _, name := range names {
		i := slices.Index(known, name)
		if i < 0 {
			return fmt.Errorf("suite %s has no load %q: expected %s", o.suite.name, name, strings.Join(known, ", "))
		}
		l := o.suite.loads[i]
		if l.needsJars && o.kafka == "" {
			fmt.Fprintf(os.Stderr, "%s: skipped, because it needs -kafka\n", name)
			continue
		}
		if l.sides = l.sidesOn(o.systems); len(l.sides) > 0 {
			o.loads = append(o.loads, l)
		}
	}
	return nil
}
