package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Keys of Options.Without that disable a whole kind of activity. They differ from all fault numbers.
const (
	withoutMoves       = -1
	withoutConfigs     = -2
	withoutDirectories = -3
	withoutDeletes     = -4
)

// activityNames maps these keys to their names in the -without flag.
var activityNames = map[int]string{
	withoutMoves: "moves", withoutConfigs: "configs", withoutDirectories: "directories", withoutDeletes: "deletes",
}

// leaveOut disables the activities that Without names.
func (o *Options) leaveOut() {
	if o.Without[withoutMoves] {
		o.Moves = 0
	}
	if o.Without[withoutConfigs] {
		o.Configs = 0
	}
	if o.Without[withoutDeletes] {
		o.Deletes = 0
	}
	if o.Without[withoutDirectories] {
		o.Directories = 1
	}
}

// parseWithout parses the -without flag: fault numbers and activity names.
func parseWithout(text string) map[int]bool {
	set := map[int]bool{}
	for part := range strings.SplitSeq(text, ",") {
		if i, err := strconv.Atoi(part); err == nil {
			set[i] = true
		}
		for i, whole := range activityNames {
			set[i] = set[i] || part == whole
		}
	}
	return set
}

// formatWithout is the inverse of parseWithout.
func formatWithout(set map[int]bool) string {
	var list []string
	for i, out := range set {
		switch {
		case out && i < 0:
			list = append(list, activityNames[i])
		case out:
			list = append(list, strconv.Itoa(i))
		}
	}
	slices.Sort(list)
	return strings.Join(list, ",")
}

// shrinkRuns is the maximum number of runs that Shrink tries.
const shrinkRuns = 60

// Shrink searches for a smaller run that breaks the same invariant. It stops the run at the violation, disables whole
// activities, and removes ever smaller groups of faults.
func Shrink(o Options, v *Violation) (Options, *Violation) {
	sh := &shrinking{best: o, found: v, invariant: v.Invariant}
	for _, whole := range slices.Sorted(maps.Keys(activityNames)) {
		sh.without(whole, whole+1)
	}
	faults := len(planFaults(o.Seed, o.Duration, max(o.FaultMean, 1)))
	for size := (faults + 1) / 2; size > 0; size /= 2 {
		for from := 0; from < faults; from += size {
			sh.without(from, min(from+size, faults))
		}
	}
	if sh.found.Step > 0 {
		try := sh.best
		try.Steps = sh.found.Step + 1
		sh.try(try)
	}
	return sh.best, sh.found
}

// shrinking is a search for a smaller run.
type shrinking struct {
	best      Options
	found     *Violation
	invariant int
	runs      int
}

// without tries a run without the faults numbered [from, to).
func (sh *shrinking) without(from, to int) {
	try := sh.best
	try.Without = maps.Clone(sh.best.Without)
	if try.Without == nil {
		try.Without = map[int]bool{}
	}
	more := false
	for i := from; i < to; i++ {
		more = more || !try.Without[i]
		try.Without[i] = true
	}
	if more && sh.runs < shrinkRuns {
		sh.runs++
		sh.try(try)
	}
}

// try keeps a run that breaks the same invariant.
func (sh *shrinking) try(o Options) {
	if v := New(o).Run(); v != nil && v.Invariant == sh.invariant {
		sh.best, sh.found = o, v
	}
}
