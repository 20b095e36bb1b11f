package advice

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The broker's message replaces the generic description of the error code.
func TestRefusalsNameTheirCodeOnceAndANextStep(t *testing.T) {
	for _, c := range []struct {
		err     error
		message string
		want    string
		fix     string
	}{
		{kerr.UnknownTopicOrPartition, `there is no topic "x"`, `UNKNOWN_TOPIC_OR_PARTITION: there is no topic "x"`, "skiff topic list"},
		{kerr.UnknownTopicOrPartition, "", "UNKNOWN_TOPIC_OR_PARTITION: This server does not host this topic-partition.", "skiff topic list"},
		{kerr.PolicyViolation, "POLICY_VIOLATION: confirm first", "POLICY_VIOLATION: confirm first", ""},
		{kerr.RequestTimedOut, "ERROR_CODE_REQUEST_TIMED_OUT: no active controller was found", "REQUEST_TIMED_OUT: no active controller was found", "skiff quorum status"},
		{kerr.NonEmptyGroup, "", "NON_EMPTY_GROUP: The group is not empty.", "wait for the session timeout"},
		{errors.New("it broke"), "badly", "it broke: badly", ""},
		{errors.New("it broke"), "", "it broke", ""},
	} {
		if got := KafkaMessage(c.err, c.message); got != c.want {
			t.Errorf("%v %q: %q, want %q", c.err, c.message, got, c.want)
		}
		if fix := ForError(c.err); (c.fix == "") != (fix == "") || !strings.Contains(fix, c.fix) {
			t.Errorf("%v: fix %q, want one with %q", c.err, fix, c.fix)
		}
	}
}
