package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// row compares a value of the side named of with that of the side named base.
type row struct {
	load string
	unit *unit
	// Without a base, the value stands alone.
	of, base string
}

// spread summarises the values of several rounds.
type spread struct{ low, median, high float64 }

// spreadOf needs at least one value.
func spreadOf(values []float64) spread {
	values = slices.Sorted(slices.Values(values))
	n := len(values)
	return spread{values[0], (values[(n-1)/2] + values[n/2]) / 2, values[n-1]}
}

func (s spread) String() string {
	return fmt.Sprintf("%s (%s to %s)", number(s.median), number(s.low), number(s.high))
}

// number formats a value with about three digits.
func number(value float64) string {
	switch {
	case value < 10:
		return fmt.Sprintf("%.2f", value)
	case value < 100:
		return fmt.Sprintf("%.1f", value)
	default:
		return fmt.Sprintf("%.0f", value)
	}
}

// values returns one value of each turn. It returns none if a turn could not measure it.
func (all results) values(u *unit) (values []float64) {
	for _, r := range all {
		value := u.of(r)
		if value == 0 || math.IsInf(value, 0) || math.IsNaN(value) {
			return nil
		}
		values = append(values, value)
	}
	return values
}

var headings = []string{"Load", "Unit", "Measured", "Compared with", "Ratio"}

// cells returns the row's columns after the load, or nil if the results lack one of its sides.
func (r row) cells(all results) []string {
	values := all.of(r.load, r.of).values(r.unit)
	if values == nil {
		return nil
	}
	measured := fmt.Sprintf("%s: %v", r.of, spreadOf(values))
	if r.base == "" {
		return []string{r.unit.name, measured, "", ""}
	}
	bases := all.of(r.load, r.base).values(r.unit)
	if len(bases) != len(values) {
		return nil
	}
	var ratios []float64
	for i := range values {
		ratios = append(ratios, values[i]/bases[i])
	}
	return []string{r.unit.name, measured, fmt.Sprintf("%s: %v", r.base, spreadOf(bases)), spreadOf(ratios).String()}
}

// table returns the cells of all rows that the results allow, with the load first.
//
// Each value is also compared with the earlier Skiff, if that ran. A value with nothing to compare with stands alone.
func (s *suite) table(all results) (table [][]string) {
	add := func(r row) {
		if cells := r.cells(all); cells != nil {
			table = append(table, append([]string{r.load}, cells...))
		}
	}
	for i, r := range s.rows {
		sameValue := func(other row) bool { return other.load == r.load && other.unit == r.unit && other.of == r.of }
		if slices.ContainsFunc(s.rows[:i], sameValue) {
			continue
		}
		rows := slices.DeleteFunc(slices.Clone(s.rows), func(other row) bool { return !sameValue(other) })
		rows = append(rows, row{load: r.load, unit: r.unit, of: r.of, base: earlier(r.of)})
		length := len(table)
		for _, r := range rows {
			add(r)
		}
		if len(table) == length {
			add(row{load: r.load, unit: r.unit, of: r.of})
		}
	}
	return table
}

// conditions describes the runs that the results come from, in sentences.
func (all results) conditions() (sentences []string) {
	add := func(sentence string) {
		if !slices.Contains(sentences, sentence) {
			sentences = append(sentences, sentence)
		}
	}
	var versions []string
	for _, r := range all {
		if r.Version != "" && !slices.Contains(versions, r.Version) {
			versions = append(versions, r.Version)
		}
	}
	add(fmt.Sprintf("Measured: %s.", strings.Join(versions, "; ")))
	for _, r := range all {
		add(fmt.Sprintf("The machine had %d cores.", r.Cores))
		if r.SyncMs > 0 {
			add(fmt.Sprintf("A sync took %s ms, and each disk took %s MB/s.", number(r.SyncMs), number(r.DiskMBPerSecond)))
		}
		if r.Side == kafka {
			add(r.warmUp())
		}
	}
	return sentences
}

// text formats the results for a terminal.
func (s *suite) text(all results) string {
	var out strings.Builder
	columns := tabwriter.NewWriter(&out, 0, 8, 2, ' ', 0)
	for _, cells := range append([][]string{headings}, s.table(all)...) {
		fmt.Fprintln(columns, strings.Join(cells, "\t"))
	}
	_ = columns.Flush() // a Builder does not fail
	return out.String() + "Each figure is the median of the rounds (range).\n" +
		strings.Join(all.conditions(), "\n") + "\n"
}
