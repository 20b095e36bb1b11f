package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// comparison is one row of the table: a value of the runs with the label of, against that of the label base.
type comparison struct {
	workload, unit string
	base, of, goal string
}

// units maps each unit to its value in a result.
var units = map[string]func(result) float64{
	"MB/s":        func(f result) float64 { return f.MBPerSecond },
	"records/s":   func(f result) float64 { return f.RecordsPerSecond },
	"CPU s/GB":    func(f result) float64 { return f.CPUSecondsPerGB },
	"CPU µs each": func(f result) float64 { return f.CPUSecondsPerMillion },
	"p50 ms":      func(f result) float64 { return f.P50Ms },
	"p99 ms":      func(f result) float64 { return f.P99Ms },
	"resident MB": func(f result) float64 { return f.ServerResidentMB },
}

// tables maps each command that compares runs to its rows.
var tables = map[string][]comparison{
	"compare": comparisons, "compare-durable": durableComparisons, "compare-transactions": transactionComparisons,
}

// comparisons are the rows of `load compare`.
var comparisons = []comparison{
	{"produce", "MB/s", "kafka", "skiff", ""},
	{"produce", "CPU s/GB", "kafka", "skiff", "at most 0.6"},
	{"consume", "MB/s", "kafka", "skiff", "at least 1"},
	{"consume", "CPU s/GB", "kafka", "skiff", "at most 0.9"},
	{"latency", "p50 ms", "kafka", "skiff", ""},
	{"latency", "p99 ms", "kafka", "skiff", ""},
	{"partitions", "records/s", "kafka", "skiff", "at least 4"},
	{"partitions", "CPU s/GB", "kafka", "skiff", ""},
	{"partitions", "resident MB", "kafka", "skiff", ""},
}

// durableComparisons are the rows of `load compare-durable`. Only the runs with durable in their label wait for the disk.
var durableComparisons = []comparison{
	{"batches-16k", "MB/s", "kafka", "durable", "at least 0.5"},
	{"producers-48", "records/s", "kafka", "durable", "at least 0.5"},
	{"partitions-1k", "MB/s", "kafka", "durable", "at least 1"},
	{"batches-256k", "MB/s", "kafka", "durable", "at least 0.8, or 0.8 of the disks' rate"},
	{"producers-1", "p50 ms", "skiff", "durable", "at most three disk syncs more"},
	{"beside", "p99 ms", "skiff", "durable", "at most 1.5"},
	{"beside", "p99 ms", "skiff-100/s", "durable-100/s", "at most 1.5"},
}

// transactionComparisons are the rows of `load compare-transactions`. The runs with flush in their label flush every
// write to __transaction_state. That is Skiff's default, and not Kafka's.
var transactionComparisons = []comparison{
	{"transactions-1", "records/s", "kafka", "skiff", "at least 2"},
	{"transactions-1", "CPU µs each", "kafka", "skiff", "at most 0.5"},
	{"transactions-32", "records/s", "kafka", "skiff", "at least 2"},
	{"transactions-32", "CPU µs each", "kafka", "skiff", "at most 0.5"},
	{"transactions-1", "records/s", "kafka-flush", "skiff-flush", "at least 2"},
	{"transactions-1", "CPU µs each", "kafka-flush", "skiff-flush", "at most 0.5"},
	{"transactions-32", "records/s", "kafka-flush", "skiff-flush", "at least 2"},
	{"transactions-32", "CPU µs each", "kafka-flush", "skiff-flush", "at most 0.5"},
	{"transactions-1", "records/s", "kafka", "skiff-flush", ""},
	{"transactions-1", "CPU µs each", "kafka", "skiff-flush", ""},
	{"transactions-32", "records/s", "kafka", "skiff-flush", ""},
	{"transactions-32", "CPU µs each", "kafka", "skiff-flush", ""},
}

// runs holds results by label and workload.
type runs map[[2]string][]result

// readRuns reads the JSON lines of runs. It rejects runs with failed records, because their throughput means nothing.
func readRuns(in io.Reader) (runs, error) {
	all := runs{}
	for lines := json.NewDecoder(in); lines.More(); {
		var f result
		if err := lines.Decode(&f); err != nil {
			return nil, fmt.Errorf("read results: %w", err)
		}
		if f.Errors > 0 || f.Records == 0 {
			return nil, fmt.Errorf("invalid %s run on %s: %d records succeeded, %d failed", f.Workload, f.Label, f.Records, f.Errors)
		}
		key := [2]string{f.Label, f.Workload}
		all[key] = append(all[key], f)
	}
	return all, nil
}

// spread summarises one value of several runs.
type spread struct{ low, median, high float64 }

// spreads returns the values of the row's base and of what it measures, in that order.
func (r runs) spreads(c comparison) (both [2]spread, _ error) {
	for i, label := range []string{c.base, c.of} {
		var values []float64
		for _, f := range r[[2]string{label, c.workload}] {
			values = append(values, units[c.unit](f))
		}
		n := len(values)
		if n == 0 {
			return both, fmt.Errorf("no %s run has the label %s", c.workload, label)
		}
		slices.Sort(values)
		both[i] = spread{values[0], (values[(n-1)/2] + values[n/2]) / 2, values[n-1]}
	}
	return both, nil
}

// compare reads the JSON lines of runs, and prints the medians and the ratio of each row.
func compare(in io.Reader, out io.Writer, rows []comparison) error {
	all, err := readRuns(in)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "WORKLOAD\tUNIT\tBASE: MEDIAN (RANGE)\tMEASURED: MEDIAN (RANGE)\tRATIO\tGOAL")
	for _, c := range rows {
		both, err := all.spreads(c)
		if err != nil {
			return err
		}
		fmt.Fprintf(table, "%s\t%s\t", c.workload, c.unit)
		for i, label := range []string{c.base, c.of} {
			fmt.Fprintf(table, "%s: %.2f (%.2f to %.2f)\t", label, both[i].median, both[i].low, both[i].high)
		}
		fmt.Fprintf(table, "%.2f\t%s\n", both[1].median/both[0].median, c.goal)
	}
	return table.Flush()
}
