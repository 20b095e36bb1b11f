package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// comparisons are the rows that compare prints.
var comparisons = []struct {
	workload, unit string
	value          func(result) float64
}{
	{"produce", "MB/s", func(f result) float64 { return f.MBPerSecond }},
	{"produce", "CPU s/GB", func(f result) float64 { return f.CPUSecondsPerGB }},
	{"consume", "MB/s", func(f result) float64 { return f.MBPerSecond }},
	{"consume", "CPU s/GB", func(f result) float64 { return f.CPUSecondsPerGB }},
	{"latency", "p50 ms", func(f result) float64 { return f.P50Ms }},
	{"latency", "p99 ms", func(f result) float64 { return f.P99Ms }},
	{"partitions", "records/s", func(f result) float64 { return f.RecordsPerSecond }},
	{"partitions", "CPU s/GB", func(f result) float64 { return f.CPUSecondsPerGB }},
	{"partitions", "resident MB", func(f result) float64 { return f.ServerResidentMB }},
}

// compare reads the JSON lines of runs labelled kafka and skiff, and prints their medians and ratios. It rejects runs with
// failed records, because their throughput means nothing.
func compare(in io.Reader, out io.Writer) error {
	runs := map[[2]string][]result{}
	for lines := json.NewDecoder(in); lines.More(); {
		var f result
		if err := lines.Decode(&f); err != nil {
			return fmt.Errorf("read results: %w", err)
		}
		if f.Errors > 0 || f.Records == 0 {
			return fmt.Errorf("invalid %s run on %s: %d records succeeded, %d failed", f.Workload, f.Label, f.Records, f.Errors)
		}
		key := [2]string{f.Label, f.Workload}
		runs[key] = append(runs[key], f)
	}
	table := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "WORKLOAD\tUNIT\tKAFKA: MEDIAN (RANGE)\tSKIFF: MEDIAN (RANGE)\tSKIFF/KAFKA")
	for _, c := range comparisons {
		fmt.Fprintf(table, "%s\t%s\t", c.workload, c.unit)
		var medians []float64
		for _, label := range []string{"kafka", "skiff"} {
			var values []float64
			for _, f := range runs[[2]string{label, c.workload}] {
				values = append(values, c.value(f))
			}
			n := len(values)
			if n == 0 {
				return fmt.Errorf("no %s run has the label %s", c.workload, label)
			}
			slices.Sort(values)
			median := (values[(n-1)/2] + values[n/2]) / 2
			medians = append(medians, median)
			fmt.Fprintf(table, "%.2f (%.2f to %.2f)\t", median, values[0], values[n-1])
		}
		fmt.Fprintf(table, "%.2f\n", medians[1]/medians[0])
	}
	return table.Flush()
}
