package inspect

import (
	"errors"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// An empty result names the range that was searched. It is an error if the subject never existed.
func TestEmptyHistoryIsExplained(t *testing.T) {
	partition, broker := int32(3), int32(9)
	end := &quorumv1.HistoryEnd{
		NodeId: 101, FirstMetadataOffset: 1, FromMetadataOffset: 5,
		NextMetadataOffset: 90, FromTimeMs: 1000, NextTimeMs: 61_000,
	}
	known := &quorumv1.HistoryEnd{FromMetadataOffset: 5, NextMetadataOffset: 90, FromTimeMs: 1000, NextTimeMs: 61_000, Known: true}
	nothing := &quorumv1.HistoryEnd{FromMetadataOffset: 90, NextMetadataOffset: 90, NextTimeMs: 61_000, Known: true}
	from := func(offset int64) *quorumv1.AsOf {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}
	}
	const span = "between metadata offsets 5 and 89 (1970-01-01T00:00:01.000Z to 1970-01-01T00:01:01.000Z)"
	for _, c := range []struct {
		req        *quorumv1.HistoryRequest
		t          Events
		note, fail string
	}{
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: Events{end: end}, fail: "topic x not found " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x", PartitionId: &partition}, t: Events{end: end}, fail: "partition x-3 not found " + span},
		{req: &quorumv1.HistoryRequest{BrokerId: &broker}, t: Events{end: end}, fail: "broker 9 not found " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: Events{end: known}, note: "no changes to topic x " + span},
		{req: &quorumv1.HistoryRequest{Topic: "x"}, t: Events{end: known, List: make([]*quorumv1.HistoryEvent, 1)}},
		{req: &quorumv1.HistoryRequest{}, t: Events{end: nothing}, note: "no changes to the metadata in that range; the newest metadata offset is 89 (1970-01-01T00:01:01.000Z)"},
		{req: &quorumv1.HistoryRequest{From: from(90)}, t: Events{end: nothing}, fail: "metadata offset 90 does not exist yet: the newest is 89 (1970-01-01T00:01:01.000Z)"},
		{req: &quorumv1.HistoryRequest{From: from(89)}, t: Events{end: known}, note: "no changes to the metadata " + span},
	} {
		note, err := explainEmpty(c.req, c.t)
		if note != c.note || (err != nil) != (c.fail != "") {
			t.Errorf("%v: %q, %v; want %q", c.req, note, err, c.note)
		}
		if err != nil {
			stop := (*exit.Error)(nil)
			if !errors.As(err, &stop) || stop.Code != exit.CodeFailed || stop.Cause != c.fail || stop.Fix == "" {
				t.Errorf("%v: %+v, want %q", c.req, stop, c.fail)
			}
		}
	}
}

func TestHistoryGapsAreCounted(t *testing.T) {
	a := Events{Gaps: []*quorumv1.HistoryGap{{From: 3, Next: 9}, {From: 20, Next: 21}}}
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
		if got := (Events{end: c.end}).beginsLate(c.req); got != c.late {
			t.Errorf("%v, %v: %t, want %t", c.req, c.end, got, c.late)
		}
	}
}
