package moves

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/test/harness/records"
)

// The kinds of violation in a history.
const (
	// Leaderless: a partition had no leader for longer than the failover limit, or at the end of the run.
	Leaderless records.Kind = "leaderless"
	// Untold: the history is missing a change.
	Untold records.Kind = "untold"
	// Causeless: the history does not say why a leader changed.
	Causeless records.Kind = "without a cause"
	// Uneven: the leaders are not spread evenly.
	Uneven records.Kind = "uneven"
)

// Interval is a time in which a partition had no leader.
type Interval struct {
	Partition string
	From, To  time.Time
}

// Length of the interval.
func (i Interval) Length() time.Duration { return i.To.Sub(i.From) }

// Result is the result of checking a topic's history.
type Result struct {
	Violations []records.Violation
	// Partitions counts all partitions, and Moved those with a leader change.
	Partitions, Moved int
	// LeaderChanges counts all leader changes. ByCause counts them by reason code.
	LeaderChanges int
	ByCause       map[string]int
	// Leaderless lists the periods without a leader, sorted by partition.
	Leaderless []Interval
}

// Longest returns the longest period without a leader, or 0.
func (v Result) Longest() time.Duration {
	longest := time.Duration(0)
	for _, i := range v.Leaderless {
		longest = max(longest, i.Length())
	}
	return longest
}

// Known holds the facts against which a topic's history is checked.
type Known struct {
	// States holds the final state of each partition, formatted as in the history.
	States map[string]string
	// End is when States was read.
	End time.Time
	// Failover is the longest time that a partition may be without a leader.
	Failover time.Duration
}

// CheckHistory checks the history of every partition. Each history must start with the partition's creation.
func CheckHistory(lines []Line, known Known) Result {
	v := Result{ByCause: map[string]int{}}
	stories := map[string][]Line{}
	for _, l := range lines {
		if l.Kind == "partition" {
			stories[l.Subject] = append(stories[l.Subject], l)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(stories)) {
		v.checkPartition(name, stories[name], known)
	}
	for _, name := range slices.Sorted(maps.Keys(known.States)) {
		if stories[name] == nil {
			v.found(Untold, "%s exists, but is missing from the history", name)
		}
	}
	v.Partitions = len(stories)
	return v
}

func (v *Result) found(kind records.Kind, format string, args ...any) {
	v.Violations = append(v.Violations, records.Violation{Kind: kind, Detail: fmt.Sprintf(format, args...)})
}

// checkPartition checks the history of one partition. Each change must start from the state that the previous one left.
func (v *Result) checkPartition(name string, story []Line, known Known) {
	slices.SortStableFunc(story, func(a, b Line) int { return cmp.Compare(a.MetadataOffset, b.MetadataOffset) })
	state, changes := "", v.LeaderChanges
	var alone *Interval // the current period without a leader
	for _, l := range story {
		if l.Before != state {
			v.found(Untold, "%s at %d: the history continues with %q after %q", name, l.MetadataOffset, l.Before, state)
		}
		state = l.After
		was, is, err := v.change(l)
		if err != nil {
			v.found(Untold, "%s at %d: %v", name, l.MetadataOffset, err)
			continue
		}
		switch {
		case is.leader == noLeader && alone == nil:
			alone = &Interval{Partition: name, From: l.Time}
		case is.leader != noLeader && alone != nil:
			v.without(*alone, l.Time, known.Failover)
			alone = nil
		}
		if l.Before != "" && was.leader != is.leader {
			v.moved(name, l, was, is)
		}
	}
	if alone != nil {
		v.without(*alone, known.End, known.Failover)
		v.found(Leaderless, "%s has no leader at the end", name)
	}
	if now, exists := known.States[name]; now != state && exists {
		v.found(Untold, "%s is %q, and the history ends with %q", name, now, state)
	}
	if v.LeaderChanges > changes {
		v.Moved++
	}
}

// change parses the leadership before and after a line. A creation has no state before, and a deletion no state after.
func (v *Result) change(l Line) (was, is leadership, err error) {
	if l.Before != "" {
		if was, err = readLeadership(l.Before); err != nil {
			return was, is, err
		}
	}
	if l.After == "" {
		return was, was, nil
	}
	if is, err = readLeadership(l.After); err != nil {
		return was, is, err
	}
	if l.Before != "" && was.leader != is.leader && is.epoch != was.epoch+1 {
		err = fmt.Errorf("leader %d in leader epoch %d follows leader %d in epoch %d: the history omits the leaders in between",
			is.leader, is.epoch, was.leader, was.epoch)
	}
	return was, is, err
}

// moved counts a leader change and checks that it has a reason.
func (v *Result) moved(name string, l Line, was, is leadership) {
	v.LeaderChanges++
	cause := cmp.Or(l.ReasonCode, l.Request)
	v.ByCause[cause]++
	if cmp.Or(l.Reason, l.Request) == "" {
		v.found(Causeless, "%s at %d: leader %d -> %d", name, l.MetadataOffset, was.leader, is.leader)
	}
}

// without records a period without a leader.
func (v *Result) without(i Interval, to time.Time, failover time.Duration) {
	i.To = to
	v.Leaderless = append(v.Leaderless, i)
	if i.Length() > failover {
		v.found(Leaderless, "%s for %v from %s, at most %v",
			i.Partition, i.Length(), i.From.Format(time.RFC3339Nano), failover)
	}
}
