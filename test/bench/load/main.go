// Command load runs workloads against a Kafka or Skiff cluster and measures the servers' CPU time.
//
// It runs the named workloads in order, -rounds times, and prints one line of JSON for each run:
//
//	produce        writes records of -record bytes to -partitions partitions, idempotent and with acks=all
//	consume        repeatedly reads the produced records from the beginning
//	latency        writes 2,000 records a second without lingering, and times each one
//	partitions     writes records of 100 bytes round-robin to 1,000 partitions
//	batches-16k    is produce with batches of 16 KiB; batches-256k has 256 KiB
//	partitions-1k  is partitions with one record of 1 KiB in each batch
//	producers-1    waits for each record before it writes the next; producers-48 has 48 such clients
//	beside         is latency on a topic that is never durable, while the same load goes to the topic of produce
//	transactions-1 commits transactions of one record, one after the other; transactions-32 has 32 such clients
//
// Examples:
//
//	load -data skiff-data produce consume
//	load -brokers localhost:9092 -pids 4711,4712 -label kafka -warm 90s produce consume
//	load compare < results.json
//	load chart < results.json > chart.svg
//
// Results are comparable only if the clusters ran on the same machine, one at a time, and the JVM was warmed up.
// `make bench SUITE=brokers` takes care of that.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/test/bench/measure"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

// options are the flags.
type options struct {
	label string
	// prefix begins the names of the topics. durable gives them flush.messages=1.
	prefix  string
	durable bool
	brokers []string
	// stateFlush is the flush.messages of __transaction_state, or empty to keep it.
	stateFlush string
	processes  []measure.Process

	partitions, replicas int
	recordBytes          int
	batchBytes           int
	compression          string
	linger               time.Duration

	warm     time.Duration
	span     time.Duration
	bytesMax int64
	rounds   int
	rate     int
}

// run runs the named workloads.
func run(ctx context.Context, args []string) error {
	if len(args) == 1 && tables[args[0]] != nil {
		return compare(os.Stdin, os.Stdout, tables[args[0]])
	}
	if slices.Equal(args, []string{"chart"}) {
		return chart(os.Stdin, os.Stdout)
	}
	o, names, err := parse(ctx, args)
	if err != nil {
		return err
	}
	l, err := newLoader(ctx, o)
	if err != nil {
		return err
	}
	defer l.close()
	if err := l.warmUp(ctx, names); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	out := json.NewEncoder(os.Stdout)
	for round := range o.rounds {
		for _, name := range names {
			f, err := l.measure(ctx, workloads[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			f.Label, f.Workload, f.Round = o.label, name, round+1
			if err := out.Encode(f); err != nil {
				return err
			}
		}
	}
	return nil
}

// parse reads the flags and the names of workloads.
func parse(ctx context.Context, args []string) (options, []string, error) {
	var o options
	var data, brokers, pids string
	var seconds, megabytes int
	flags := flag.NewFlagSet("load", flag.ContinueOnError)
	flags.StringVar(&o.label, "label", "skiff", "name of the cluster in the output")
	flags.BoolVar(&o.durable, "durable", false, "use separate topics with flush.messages=1")
	flags.StringVar(&o.stateFlush, "state-flush", "", "set flush.messages of __transaction_state before a workload of transactions")
	flags.StringVar(&data, "data", "", "data directory of a running 'skiff up'; replaces -brokers and -pids")
	flags.StringVar(&brokers, "brokers", "", "addresses of brokers, host:port,...")
	flags.StringVar(&pids, "pids", "", "process ids of all servers, 1,2,...; their CPU time is counted")
	flags.IntVar(&o.partitions, "partitions", 12, "partitions of the topic that produce, consume and latency use")
	flags.IntVar(&o.replicas, "replicas", 3, "replicas of each partition")
	flags.IntVar(&o.recordBytes, "record", 1024, "size of a record's value in bytes")
	flags.IntVar(&o.batchBytes, "batch", 1<<20, "largest record batch in bytes; the Java client's default is 16384")
	flags.StringVar(&o.compression, "compression", "none", "none, lz4, snappy, gzip or zstd")
	flags.DurationVar(&o.linger, "linger", 5*time.Millisecond, "how long the producer waits for more records before it sends a batch")
	flags.DurationVar(&o.warm, "warm", 0, "run the workloads for this long before measuring")
	flags.IntVar(&seconds, "seconds", 10, "maximum duration of one run, in seconds")
	flags.IntVar(&megabytes, "mb", 2000, "maximum megabytes that one run produces")
	flags.IntVar(&o.rounds, "rounds", 1, "number of times to run each workload")
	flags.IntVar(&o.rate, "rate", 2000, "records per second of the latency workload, and of each topic in beside")
	if err := flags.Parse(args); err != nil {
		return o, nil, err
	}
	o.span, o.bytesMax = time.Duration(seconds)*time.Second, int64(megabytes)*1e6
	if o.prefix = "load"; o.durable {
		o.prefix = "durable"
	}
	names, known := flags.Args(), strings.Join(slices.Sorted(maps.Keys(workloads)), ", ")
	if len(names) == 0 {
		return o, nil, fmt.Errorf("no workload: name one or more of %s", known)
	}
	for _, name := range names {
		if workloads[name] == nil {
			return o, nil, fmt.Errorf("unknown workload %q: expected one of %s", name, known)
		}
	}
	if seconds < 1 || megabytes < 1 || o.rounds < 1 || o.rate < 1 || o.recordBytes < 1 {
		return o, nil, errors.New("-seconds, -mb, -rounds, -rate and -record must be at least 1")
	}
	return o, names, o.find(ctx, data, brokers, pids)
}

// find sets the broker addresses and the server processes, from `skiff up` or from the flags.
func (o *options) find(ctx context.Context, data, brokers, pids string) error {
	if data != "" {
		cluster, err := measure.Attach(data)
		if err != nil {
			return err
		}
		if o.processes, err = cluster.Processes(ctx); err != nil {
			return err
		}
		o.brokers, err = cluster.Brokers(ctx)
		return err
	}
	if brokers == "" {
		return errors.New("no cluster: pass -data, or -brokers and -pids")
	}
	o.brokers = strings.Split(brokers, ",")
	for _, text := range strings.FieldsFunc(pids, func(r rune) bool { return r == ',' }) {
		pid, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("-pids: %q is not a process id", text)
		}
		o.processes = append(o.processes, measure.Process{Name: text, PID: pid})
	}
	return nil
}
