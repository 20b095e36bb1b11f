package command

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// The end offset and lag of an offline partition are unknown, and must not be shown as 0.
func TestUnknownEndsAndLagsAreDashes(t *testing.T) {
	lag := func(p int32, err error, end, left int64) kadm.GroupMemberLag {
		return kadm.GroupMemberLag{
			Topic: "orders", Partition: p, Commit: kadm.Offset{At: 3}, End: kadm.ListedOffset{Offset: end, Err: err}, Lag: left, Err: err,
		}
	}
	g := describeGroup(kadm.DescribedGroupLag{Group: "readers", State: emptyGroup, Lag: kadm.GroupLag{"orders": {
		0: lag(0, nil, 5, 2), 1: lag(1, kerr.LeaderNotAvailable, 0, -1),
	}}})
	var table output.Rows
	g.tabulate(&table)
	want := [][]string{{"readers", "Empty", "orders", "0", "3", "5", "2", "-", "-"}, {"readers", "Empty", "orders", "1", "3", "-", "-", "-", "-"}}
	if !slices.EqualFunc(table.Lines, want, slices.Equal[[]string]) {
		t.Errorf("got %q\nwant %q", table.Lines, want)
	}
}
