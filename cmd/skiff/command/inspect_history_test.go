package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Invalid moments are usage errors. In particular, an empty --as-of does not mean "now".
func TestInvalidMomentIsAUsageError(t *testing.T) {
	for _, args := range [][]string{
		{"topic", "list", "--as-of", ""}, {"topic", "describe", "x", "--as-of", "soon"}, {"broker", "list", "--as-of", "-1"}, {"explain", "x", "--as-of", ""},
		{"history", "--since", ""}, {"history", "--until", "-5m"}, {"history", "--since", "9", "--until", "8"}, {"history", "--since", "1h", "--until", "2h"},
		{"history", "x/y"}, {"history", ""}, {"history", "broker", "one"},
	} {
		code, stdout, stderr := skiff(t, append(args, "--controllers", "127.0.0.1:1")...)
		if code != exit.CodeUsage || stdout != "" || !strings.Contains(stderr, "\nfix: ") {
			t.Errorf("%q: exit %d, stdout %q, stderr %q", args, code, stdout, stderr)
		}
	}
}

// An empty result names the range that was searched. It is an error if the subject never existed.
func TestEmptyHistoryIsExplained(t *testing.T) {
	partition, broker := int32(3), int32(9)
	end := &quorumv1.HistoryEnd{NodeId: 101, FirstMetadataOffset: 1, FromMetadataOffset: 5, NextMetadataOffset: 90, FromTimeMs: 1000, NextTimeMs: 61_000}
	known := &quorumv1.HistoryEnd{FromMetadataOffset: 5, NextMetadataOffset: 90, FromTimeMs: 1000, NextTimeMs: 61_000, Known: true}
	nothing := &quorumv1.HistoryEnd{FromMetadataOffset: 90, NextMetadataOffset: 90, NextTimeMs: 61_000, Known: true}
	from := func(offset int64) *quorumv1.AsOf {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}
	}
	const span = "between metadata offsets 5 and 89 (1970-01-01T00:00:01.000Z to 1970-01-01T00:01:01.000Z)"
	for _, c := range []struct {
		req        *quorumv1.HistoryRequest
		t          historyResult
		note, fail string
	}{
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: historyResult{end: end}, fail: "topic x not found " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x", PartitionId: &partition}, t: historyResult{end: end}, fail: "partition x-3 not found " + span},
		{req: &quorumv1.HistoryRequest{BrokerId: &broker}, t: historyResult{end: end}, fail: "broker 9 not found " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: historyResult{end: known}, note: "no changes to topic x " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: historyResult{end: known, events: make([]*quorumv1.HistoryEvent, 1)}},
		{req: &quorumv1.HistoryRequest{}, t: historyResult{end: nothing}, note: "no changes to the metadata in that range; the newest metadata offset is 89 (1970-01-01T00:01:01.000Z)"},
		{req: &quorumv1.HistoryRequest{From: from(90)}, t: historyResult{end: nothing}, fail: "metadata offset 90 does not exist yet: the newest is 89 (1970-01-01T00:01:01.000Z)"},
		{req: &quorumv1.HistoryRequest{From: from(89)}, t: historyResult{end: known}, note: "no changes to the metadata " + span},
	} {
		note, err := explainEmpty(c.req, c.t)
		if note != c.note || (err != nil) != (c.fail != "") {
			t.Errorf("%v: %q, %v; want %q", c.req, note, err, c.note)
		}
		if err != nil {
			if stop := (*exit.Error)(nil); !errors.As(err, &stop) || stop.Code != exit.CodeFailed || stop.Cause != c.fail || stop.Fix == "" {
				t.Errorf("%v: %+v, want %q", c.req, stop, c.fail)
			}
		}
	}
}

func TestHistoryGapsAreCounted(t *testing.T) {
	a := historyResult{gaps: []*quorumv1.HistoryGap{{From: 3, Next: 9}, {From: 20, Next: 21}}}
	if got := a.missing(); got != 7 {
		t.Errorf("%d missing, want 7", got)
	}
}

// A truncated history must be reported, or the user would conclude that nothing happened earlier.
func TestTruncatedHistoryIsReported(t *testing.T) {
	from := func(offset int64) *quorumv1.HistoryRequest {
		return &quorumv1.HistoryRequest{From: &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}}
	}
	for _, c := range []struct {
		req  *quorumv1.HistoryRequest
		end  *quorumv1.HistoryEnd
		late bool
	}{
		{&quorumv1.HistoryRequest{}, &quorumv1.HistoryEnd{FirstMetadataOffset: 1, FromMetadataOffset: 1}, false},
		{&quorumv1.HistoryRequest{}, &quorumv1.HistoryEnd{FirstMetadataOffset: 50, FromMetadataOffset: 50}, true},
		{&quorumv1.HistoryRequest{}, &quorumv1.HistoryEnd{FirstMetadataOffset: 50, FromMetadataOffset: 50, LeftOut: 7}, false},
		{from(40), &quorumv1.HistoryEnd{FirstMetadataOffset: 50, FromMetadataOffset: 50}, true},
		{from(50), &quorumv1.HistoryEnd{FirstMetadataOffset: 50, FromMetadataOffset: 50}, false},
		{from(60), &quorumv1.HistoryEnd{FirstMetadataOffset: 50, FromMetadataOffset: 60}, false},
	} {
		if got := (historyResult{end: c.end}).beginsLate(c.req); got != c.late {
			t.Errorf("%v, %v: %t, want %t", c.req, c.end, got, c.late)
		}
	}
}

// The table collapses a topic's partitions, so that they do not bury broker events. The JSON output lists them all.
func TestPartitionsOfATopicAreOneLine(t *testing.T) {
	e := &quorumv1.HistoryEvent{Changes: []*quorumv1.HistoryChange{{Kind: "broker", Subject: "1", Text: "broker 1 was fenced"}}}
	for _, topic := range []string{"many", "few"} {
		for p := range map[string]int{"many": 50, "few": 2}[topic] {
			subject := fmt.Sprintf("%s-%d", topic, p)
			e.Changes = append(e.Changes, &quorumv1.HistoryChange{Kind: "partition", Subject: subject, Text: subject + ": leader 1 -> 2"})
		}
	}
	lines, table := historyLines([]*quorumv1.HistoryEvent{e}, "")
	var got []string
	for _, line := range table.Lines {
		got = append(got, line[3])
	}
	want := []string{"broker 1 was fenced", "50 partitions of many, the first: many-0: leader 1 -> 2", "few-0: leader 1 -> 2", "few-1: leader 1 -> 2"}
	if len(lines) != 53 || !slices.Equal(got, want) {
		t.Errorf("%d lines, table %q\nwant %q", len(lines), got, want)
	}
	if _, table := historyLines([]*quorumv1.HistoryEvent{e}, "many"); len(table.Lines) != 53 {
		t.Errorf("of the topic itself there are %d lines, want all 53", len(table.Lines))
	}
}

func TestHistoryPrintsEachReasonOnce(t *testing.T) {
	reason, change := strings.Repeat("r", 60), &quorumv1.HistoryChange{Text: strings.Repeat("c", 70)}
	_, table := historyLines([]*quorumv1.HistoryEvent{{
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
