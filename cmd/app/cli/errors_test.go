package cli

import (
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestRefusalsNameTheNextStep(t *testing.T) {
	refusal := func(code controllerv1.ErrorCode) *controllerv1.Error {
		return &controllerv1.Error{Code: code, Message: "no"}
	}
	for _, c := range []struct {
		asked   string
		refused itemOutcome
		fix     string
	}{
		{"elect --preferred", item("orders-0", refusal(controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE)), "skiff explain"},
		{"elect --unclean", item("orders-0", refusal(controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE)), "skiff explain"},
		{"elect with a live leader", item("orders-0", refusal(controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED)), "skiff topic describe"},
		{"feature upgrade x=9", item("feature x", refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION)), "skiff feature list"},
		{"topic create a/b", item("topic a/b", refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION)), "another name"},
		{"topic alter orders --partitions 1", item("topic orders", refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS)), "skiff topic describe"},
	} {
		if !strings.Contains(c.refused.fix, c.fix) {
			t.Errorf("%s: the next step is %q, want %q in it", c.asked, c.refused.fix, c.fix)
		}
	}
}

func TestFailedItemsAreGroupedByCause(t *testing.T) {
	var out outcome
	for i := range 23 {
		out.items = append(out.items, itemOutcome{Item: partitionText("a", int32(i)), Error: "broker 1 is down"})
	}
	for _, cause := range "uvwxyz" {
		out.items = append(out.items, itemOutcome{Item: "b", Error: string(cause)})
	}
	const want = "elect: a-0, a-1, a-2 and 20 more: broker 1 is down; b: u; b: v; b: w; b: x; 2 more failed for other reasons"
	if got := out.failed("elect").Error(); !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
