package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// The table collapses a topic's partitions, so that they do not bury broker events. The JSON output lists them all.
func TestPartitionsOfATopicAreOneLine(t *testing.T) {
	e := &quorumv1.HistoryEvent{Changes: []*quorumv1.HistoryChange{{Kind: "broker", Subject: "1", Text: "broker 1 was fenced"}}}
	for _, topic := range []string{"many", "few"} {
		for p := range map[string]int{"many": 50, "few": 2}[topic] {
			subject := fmt.Sprintf("%s-%d", topic, p)
			e.Changes = append(e.Changes,
				&quorumv1.HistoryChange{Kind: "partition", Subject: subject, Text: subject + ": leader 1 -> 2"})
		}
	}
	lines, table := inspect.ChangesOf(e), historyTable([]*quorumv1.HistoryEvent{e}, "")
	var got []string
	for _, line := range table.Lines {
		got = append(got, line[3])
	}
	want := []string{
		"broker 1 was fenced", "50 partitions of many, the first: many-0: leader 1 -> 2",
		"few-0: leader 1 -> 2", "few-1: leader 1 -> 2",
	}
	if len(lines) != 53 || !slices.Equal(got, want) {
		t.Errorf("%d lines, table %q\nwant %q", len(lines), got, want)
	}
	if table := historyTable([]*quorumv1.HistoryEvent{e}, "many"); len(table.Lines) != 53 {
		t.Errorf("of the topic itself there are %d lines, want all 53", len(table.Lines))
	}
}

func TestHistoryPrintsEachReasonOnce(t *testing.T) {
	reason, change := strings.Repeat("r", 60), &quorumv1.HistoryChange{Text: strings.Repeat("c", 70)}
	table := historyTable([]*quorumv1.HistoryEvent{{
		TimeMs: 1, Changes: []*quorumv1.HistoryChange{change, change},
		Reason: &metadatav1.Reason{Text: reason}, Cause: &metadatav1.Cause{RequestKind: "CreateTopics"},
	}}, "")
	var out strings.Builder
	if err := output.Print(&out, output.Table, nil, table); err != nil {
		t.Fatal(err)
	}
	tooWide := slices.ContainsFunc(strings.Split(out.String(), "\n"), func(line string) bool { return len(line) > 120 })
	if tooWide || strings.Count(out.String(), reason) != 1 || strings.Count(out.String(), "CreateTopics") != 1 {
		t.Errorf("want at most 120 columns, one reason and one request:\n%s", out.String())
	}
}
