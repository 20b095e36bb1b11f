package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness/records"
)

// state formats a partition state as the history does.
func state(leader, leaderEpoch, partitionEpoch int, isr string) string {
	return fmt.Sprintf("leader %d epoch %d/%d replicas [1 2 3] isr %s", leader, leaderEpoch, partitionEpoch, isr)
}

// told returns a correct history of t-0: leader 1 stops, 2 leads, and 1 returns.
func told() []Line {
	at := func(ms int) time.Time { return time.UnixMilli(int64(1_000_000 + ms)) }
	states := []string{"", state(1, 0, 0, "[1 2 3]"), state(2, 1, 1, "[2 3]"), state(2, 1, 2, "[2 3 1]"), state(1, 2, 3, "[2 3 1]")}
	reasons := []string{"", "controlled_shutdown", "", "leaders_balanced"}
	requests := []string{"CreateTopics", "Heartbeat", "AlterPartition", "BalanceLeaders"}
	var lines []Line
	for i := range reasons {
		lines = append(lines, Line{
			Time: at(i * 1000), MetadataOffset: int64(10 * (i + 1)),
			Kind: "partition", Subject: "t-0", Before: states[i], After: states[i+1],
			ReasonCode: reasons[i], Reason: strings.ReplaceAll(reasons[i], "_", " "), Request: requests[i],
		})
	}
	return lines
}

func knownOf(lines []Line) Known {
	return Known{States: map[string]string{"t-0": lines[len(lines)-1].After}, End: time.UnixMilli(1_010_000), Failover: 3 * time.Second}
}

func kinds(violations []records.Violation) []records.Kind {
	var list []records.Kind
	for _, v := range violations {
		list = append(list, v.Kind)
	}
	return list
}

func TestATrueHistoryIsAccepted(t *testing.T) {
	v := CheckHistory(told(), knownOf(told()))
	if len(v.Violations) > 0 || v.LeaderChanges != 2 || v.Moved != 1 ||
		v.Longest() != 0 || v.ByCause["controlled_shutdown"] != 1 {
		t.Errorf("%+v", v)
	}
}

// Each case adds one fault to a correct history. The checker must find it.
func TestDoctoredHistoriesAreFound(t *testing.T) {
	for _, c := range []struct {
		name   string
		doctor func([]Line) []Line
		known  func(*Known) // changes the observed final state
		want   []records.Kind
	}{
		{"a gap longer than a failover", func(l []Line) []Line {
			gap := l[1]
			gap.After, gap.Time = state(noLeader, 1, 1, "[1]"), l[0].Time
			l[1].Before, l[1].After, l[1].Time = gap.After, state(2, 2, 2, "[2 3]"), l[0].Time.Add(4*time.Second)
			l[2].Before, l[2].After = l[1].After, state(2, 2, 3, "[2 3 1]")
			l[3].Before, l[3].After = l[2].After, state(1, 3, 4, "[2 3 1]")
			return slices.Insert(l, 1, gap)
		}, nil, []records.Kind{Leaderless}},
		{"no leader at the end", func(l []Line) []Line {
			l[3].After = state(noLeader, 2, 3, "[2 3 1]")
			return l
		}, func(k *Known) { k.End = told()[3].Time.Add(time.Second) }, []records.Kind{Leaderless}},
		{"a line is missing", func(l []Line) []Line { return slices.Delete(l, 2, 3) }, nil, []records.Kind{Untold}},
		{"the first line is missing", func(l []Line) []Line { return l[1:] }, nil, []records.Kind{Untold}},
		{"the last line is missing", func(l []Line) []Line { return l[:3] }, func(k *Known) {
			k.States["t-0"] = told()[3].After
		}, []records.Kind{Untold}},
		{"leaders in between", func(l []Line) []Line {
			l[3].After = state(1, 4, 5, "[2 3 1]")
			return l
		}, nil, []records.Kind{Untold}},
		{"no cause", func(l []Line) []Line {
			l[1].Reason, l[1].ReasonCode, l[1].Request = "", "", ""
			return l
		}, nil, []records.Kind{Causeless}},
		{"a partition without a history", func(l []Line) []Line { return l }, func(k *Known) {
			k.States["t-1"] = told()[0].After
		}, []records.Kind{Untold}},
	} {
		lines := c.doctor(told())
		known := knownOf(lines)
		if c.known != nil {
			c.known(&known)
		}
		if got := kinds(CheckHistory(lines, known).Violations); !slices.Equal(got, c.want) {
			t.Errorf("%s: found %v, want %v", c.name, got, c.want)
		}
	}
}

func TestAShortTimeWithoutALeaderIsMeasured(t *testing.T) {
	lines := told()[:2]
	lines[1].After = state(noLeader, 1, 1, "[1]")
	back := lines[1]
	back.Before, back.After, back.Time, back.MetadataOffset = lines[1].After, state(1, 2, 2,
		"[1]"), lines[1].Time.Add(1200*time.Millisecond), 30
	lines = append(lines, back)
	v := CheckHistory(lines, knownOf(lines))
	if len(v.Violations) > 0 || v.Longest() != 1200*time.Millisecond || len(v.Leaderless) != 1 {
		t.Errorf("%+v", v)
	}
}

func TestAnUnevenSpreadIsFound(t *testing.T) {
	for _, c := range []struct {
		leaders map[string]int
		even    bool
	}{
		{map[string]int{"1": 50, "2": 50, "3": 50}, true}, {map[string]int{"1": 55, "2": 45, "3": 50}, true},
		{map[string]int{"1": 56, "2": 44, "3": 50}, false}, {map[string]int{"1": 75, "2": 75, "3": 0}, false},
	} {
		if got := CheckSpread("broker", c.leaders); (len(got) == 0) != c.even {
			t.Errorf("%v: %v", c.leaders, got)
		}
	}
}

func TestALostRecordIsFound(t *testing.T) {
	acked := []records.Acked{{ID: records.ID{Sequence: 0}, Offset: 0}, {ID: records.ID{Sequence: 1}, Offset: 1}}
	read := []records.Read{{ID: records.ID{Sequence: 0}, Offset: 0}}
	if got := kinds(records.Check(acked, read)); !slices.Equal(got, []records.Kind{records.Lost}) {
		t.Errorf("found %v", got)
	}
}

func TestOutputThatIsNoHistoryIsRefused(t *testing.T) {
	if _, err := ReadLines("nothing"); err == nil {
		t.Error("invalid input was accepted")
	}
	if _, err := readLeadership("gone"); err == nil {
		t.Error("invalid input was accepted")
	}
}
