package inspect

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// A missing change may have replaced a password, and the review must not blame the earlier request for it.
func TestOriginOfAPasswordIsUnknownBeforeMissingChanges(t *testing.T) {
	password, token := fsm.ScramCredential{ScramID: fsm.ScramID{User: "ann", Mechanism: fsm.ScramSHA256}}, &fsm.Token{ID: "t"}
	event := func(offset int64, by string, leftOut int32, changes ...*quorumv1.HistoryChange) []*quorumv1.HistoryEvent {
		return []*quorumv1.HistoryEvent{
			{MetadataOffset: offset, NextMetadataOffset: offset +
				2, Cause: &metadatav1.Cause{Principal: by}, Changes: changes, ChangesLeftOut: leftOut},
		}
	}
	end := func(from, next, leftOut int64) *quorumv1.HistoryEnd {
		return &quorumv1.HistoryEnd{FromMetadataOffset: from, NextMetadataOffset: next, LeftOut: leftOut}
	}
	set := &quorumv1.HistoryChange{Kind: "credential", Subject: password.ScramID.String()}
	known := Origins{}.with(Events{
		List: event(5, "first", 0, set, &quorumv1.HistoryChange{Kind: "token", Subject: "t"}), end: end(1, 10, 0),
	})
	for name, c := range map[string]struct {
		more Events
		want string
	}{
		"nothing new": {Events{end: end(9, 20, 0)}, "first"},
		"set again":   {Events{List: event(12, "second", 0, set), end: end(9, 20, 0)}, "second"},
		"a gap":       {Events{Gaps: []*quorumv1.HistoryGap{{From: 12, Next: 14}}, end: end(9, 20, 0)}, ""},
		"set after a gap": {Events{
			List: event(14, "second", 0, set), Gaps: []*quorumv1.HistoryGap{{From: 12, Next: 14}}, end: end(9, 20, 0),
		}, "second"},
		"a shortened event":    {Events{List: event(12, "second", 1), end: end(9, 20, 0)}, ""},
		"a shortened list":     {Events{List: event(18, "second", 0), end: end(9, 20, 1)}, ""},
		"a history that moved": {Events{end: end(15, 20, 0)}, ""},
	} {
		o := known.with(c.more)
		got := o.Of(password)
		if got.Principal != c.want || (got.Created == "unknown") != (c.want == "") || o.Of(token).Principal != "first" {
			t.Errorf("%s: the password has %+v, and the token %+v", name, got, o.Of(token))
		}
	}
	if known.Of(password).Principal != "first" {
		t.Error("a later read has changed the earlier result")
	}
}
