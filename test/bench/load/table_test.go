package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// turns returns a round for each rate. A turn moves that many thousand records in a second of CPU and of time.
func turns(load, side string, rates ...int64) (all results) {
	for i, rate := range rates {
		all = append(all,
			result{Load: load, Side: side, Round: i + 1, Seconds: 1, CPUSeconds: 1, Records: rate * 1000, P50Ms: float64(rate)})
	}
	return all
}

func TestTableComparesTheTurnsOfOneRound(t *testing.T) {
	throughput := row{load: "l", unit: recordsPerSecond, of: skiff, base: kafka}
	cpu := row{load: "l", unit: cpuPerRecord, of: skiff, base: kafka}
	for _, c := range []struct {
		name string
		rows []row
		all  results
		want []string // the ratio of each row
	}{
		{
			"the machine slows down", []row{throughput, cpu},
			slices.Concat(turns("l", skiff, 8, 4, 2), turns("l", kafka, 4, 2, 1)),
			[]string{"2.00 (2.00 to 2.00)", "0.50 (0.50 to 0.50)"},
		},
		{
			"the median decides", []row{throughput, cpu}, slices.Concat(turns("l", skiff, 1, 1, 4), turns("l", kafka, 1, 2, 1)),
			[]string{"1.00 (0.50 to 4.00)", "1.00 (0.25 to 2.00)"},
		},
		{"a value without its base stands alone", []row{throughput}, turns("l", skiff, 3), []string{""}},
		{"a missing value has no row", []row{{load: "l", unit: writtenPerByte, of: skiff}}, turns("l", skiff, 3), nil},
		{
			"an earlier Skiff is compared once", []row{throughput, throughput},
			slices.Concat(turns("l", skiff, 1), turns("l", earlier(skiff), 2)),
			[]string{"0.50 (0.50 to 0.50)"},
		},
	} {
		var got []string
		for _, cells := range (&suite{rows: c.rows}).table(c.all) {
			got = append(got, cells[4])
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestKafkaIsWarmWhenNoLoadStillImproves(t *testing.T) {
	for _, c := range []struct {
		previous, next []int64
		want           bool
	}{
		{nil, []int64{100, 100}, false},
		{[]int64{100, 100}, []int64{108, 98}, true},
		{[]int64{100, 100}, []int64{108, 108}, false},
		{[]int64{100, 100}, []int64{120, 80}, false},
	} {
		if got := agree(turns("l", kafka, c.previous...), turns("l", kafka, c.next...)); got != c.want {
			t.Errorf("rates %v, then %v: got %t, want %t", c.previous, c.next, got, c.want)
		}
	}
}

// complete returns one turn of the given duration for every side of a suite.
func complete(s *suite, seconds float64) (all results) {
	for _, l := range s.loads {
		for _, side := range l.sidesOn([]string{skiff, kafka, limit, before}) {
			all = append(all, result{
				Load: l.name, Side: side.name, Seconds: seconds, Records: 1, CPUSeconds: 1,
				ResidentBytes: 1, P50Ms: 1, P99Ms: 1, DiskRequests: 1, DiskBytes: 1,
				machine: machine{DiskMBPerSecond: 1},
			})
		}
	}
	return all
}

const tree = "../../.."

func TestPageGetsEveryRowOfACompleteRunAndNoShortOne(t *testing.T) {
	for _, s := range suites {
		all := complete(s, publishedSecondsMin)
		if s.faults {
			all = slices.Repeat(all, s.rounds)
		}
		files, err := s.files(tree, all)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range s.rows {
			if cells := r.cells(all); cells == nil || !bytes.Contains(files[pagePath], []byte(strings.Join(cells[:4], " | "))) {
				t.Errorf("%s: the page lacks the row of %s in %s", s.name, r.load, r.unit.name)
			}
		}
		if bytes.Contains(files[pagePath], []byte(earlier("")+":")) {
			t.Errorf("%s: the page has rows of the earlier Skiff", s.name)
		}
		for _, incomplete := range []results{complete(s, publishedSecondsMin-1), all[1:]} {
			if _, err := s.files(tree, incomplete); err == nil {
				t.Errorf("%s: an incomplete run was accepted", s.name)
			}
		}
	}
}

func TestPageShowsTheRecordedResults(t *testing.T) {
	for _, s := range suites {
		t.Run(s.name, func(t *testing.T) {
			all, err := readResults(filepath.Join(tree, s.resultsPath()))
			if err != nil {
				t.Fatal(err)
			}
			if all == nil {
				t.Skip("the page has no results of this program")
			}
			files, err := s.files(tree, all)
			if err != nil {
				t.Fatal(err)
			}
			for path, want := range files {
				if got, err := os.ReadFile(filepath.Join(tree, path)); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s is out of date (%v); write it with `go run ./test/bench/load -suite %s -out %s -loads %s -page`",
						path, err, s.name, s.resultsPath(), all[0].Load)
				}
			}
		})
	}
}
