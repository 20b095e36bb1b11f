package command

import (
	"slices"
	"testing"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// The end offset and lag of an offline partition are unknown, and must not be shown as 0.
func TestUnknownEndsAndLagsAreDashes(t *testing.T) {
	g := inspect.Group{Group: "readers", State: emptyGroup, Offsets: []inspect.GroupOffset{
		{Topic: "orders", Committed: new(int64(3)), End: new(int64(5)), Lag: new(int64(2))}, {Topic: "orders", Partition: 1, Committed: new(int64(3))},
	}}
	var table output.Rows
	addGroup(&table, g)
	want := [][]string{{"readers", "Empty", "orders", "0", "3", "5", "2", "-", "-"}, {"readers", "Empty", "orders", "1", "3", "-", "-", "-", "-"}}
	if !slices.EqualFunc(table.Lines, want, slices.Equal[[]string]) {
		t.Errorf("got %q\nwant %q", table.Lines, want)
	}
}
