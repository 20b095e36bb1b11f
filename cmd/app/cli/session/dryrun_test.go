package session

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestDryRunShowsValuesBeforeAndAfter(t *testing.T) {
	out := Outcome{DryRun: &controllerv1.DryRun{
		Values: []*controllerv1.DryRunValue{{Name: "retention.ms of topic orders", Before: "1000", After: "2000"}},
	}}
	want := []string{"value", "retention.ms of topic orders: 1000 -> 2000"}
	lines := dryRunTable(out).Lines
	if !slices.ContainsFunc(lines, func(line []string) bool { return slices.Equal(line, want) }) {
		t.Errorf("%q is not in %q", want, lines)
	}
}

func TestDryRunNamesOnlyWhatChangesInAPartition(t *testing.T) {
	stable := &controllerv1.DryRunState{Leader: 1, Replicas: []int32{1, 2}, Isr: []int32{1, 2}, Racks: 2}
	moving := &controllerv1.DryRunState{
		Leader: 1, Replicas: []int32{1, 3, 2}, Isr: []int32{1, 2}, Adding: []int32{3}, Removing: []int32{2}, Racks: 2,
	}
	for want, change := range map[string]*controllerv1.DryRunPartition{
		"replicas 1,2 -> 1,3,2, adding none -> 3, removing none -> 2": {Before: stable, After: moving},
		"created with leader 1, replicas 1,2, isr 1,2, 2 racks":       {After: stable},
		"deleted": {Before: stable},
	} {
		if got := changeText(change); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDryRunLeavesRecordsToTheJSONOutput(t *testing.T) {
	out := Outcome{Items: []ItemOutcome{Item("user ann", nil)}, DryRun: &controllerv1.DryRun{
		Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: []byte("id")}}}},
	}}
	for format, want := range map[output.Format]bool{output.Table: false, output.JSON: true} {
		var text strings.Builder
		cmd := &cobra.Command{}
		cmd.SetOut(&text)
		cmd.SetErr(&text)
		err := (&Session{Format: format}).printDryRun(cmd, out)
		if s := text.String(); err != nil || strings.Contains(s, "topic_id") != want || !strings.Contains(s, "user ann") {
			t.Errorf("%s: want records: %t, got %s (%v)", format, want, &text, err)
		}
	}
}
