package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestDryRunShowsValuesBeforeAndAfter(t *testing.T) {
	view := dryRunViewOf(outcome{dryRun: &controllerv1.Rehearsal{
		Values: []*controllerv1.RehearsedValue{{Name: "retention.ms of topic orders", Before: "1000", After: "2000"}},
	}})
	want := []string{"value", "retention.ms of topic orders", "1000", "2000"}
	if lines := view.table().Lines; !slices.ContainsFunc(lines, func(line []string) bool { return slices.Equal(line, want) }) {
		t.Errorf("%q is not in %q", want, lines)
	}
}

func TestDryRunLeavesRecordsToTheJSONOutput(t *testing.T) {
	view := dryRunViewOf(outcome{items: []itemOutcome{item("user ann", nil)}, dryRun: &controllerv1.Rehearsal{
		Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: []byte("id")}}}},
	}})
	if table := fmt.Sprint(view.table().Lines); strings.Contains(table, "topic_id") || !strings.Contains(table, "user ann") || len(view.Records) != 1 {
		t.Errorf("the table is %s, and the JSON output has %d records", table, len(view.Records))
	}
}
