package session

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestDryRunShowsValuesBeforeAndAfter(t *testing.T) {
	view := dryRunViewOf(Outcome{DryRun: &controllerv1.DryRun{
		Values: []*controllerv1.DryRunValue{{Name: "retention.ms of topic orders", Before: "1000", After: "2000"}},
	}})
	want := []string{"value", "retention.ms of topic orders: 1000 -> 2000"}
	if lines := view.table().Lines; !slices.ContainsFunc(lines, func(line []string) bool { return slices.Equal(line, want) }) {
		t.Errorf("%q is not in %q", want, lines)
	}
}

func TestDryRunNamesOnlyWhatChangesInAPartition(t *testing.T) {
	stable := &dryRunState{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Racks: 2}
	moving := &dryRunState{Leader: 1, Replicas: []int32{1, 3, 2}, ISR: []int32{1, 2}, Adding: []int32{3}, Removing: []int32{2}, Racks: 2}
	for want, change := range map[string]dryRunChange{
		"replicas 1,2 -> 1,3,2, adding none -> 3, removing none -> 2": {Before: stable, After: moving},
		"created with leader 1, replicas 1,2, isr 1,2, 2 racks":       {After: stable},
		"deleted": {Before: stable},
	} {
		if got := change.text(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDryRunLeavesRecordsToTheJSONOutput(t *testing.T) {
	view := dryRunViewOf(Outcome{Items: []ItemOutcome{Item("user ann", nil)}, DryRun: &controllerv1.DryRun{
		Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: []byte("id")}}}},
	}})
	if table := fmt.Sprint(view.table().Lines); strings.Contains(table, "topic_id") || !strings.Contains(table, "user ann") || len(view.Records) != 1 {
		t.Errorf("the table is %s, and the JSON output has %d records", table, len(view.Records))
	}
}
