package session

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
		refused ItemOutcome
		fix     string
	}{
		{"elect --preferred", Item("orders-0",
			refusal(controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE)), "skiff explain"},
		{"elect --unclean", Item("orders-0",
			refusal(controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE)), "skiff explain"},
		{"elect with a live leader", Item("orders-0",
			refusal(controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED)), "skiff topic describe"},
		{"feature upgrade x=9", Item("feature x",
			refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION)), "skiff feature list"},
		{"topic create a/b", Item("topic a/b",
			refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION)), "another name"},
		{"topic alter orders --partitions 1", Item("topic orders",
			refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS)), "skiff topic describe"},
	} {
		if !strings.Contains(c.refused.Fix, c.fix) {
			t.Errorf("%s: the next step is %q, want %q in it", c.asked, c.refused.Fix, c.fix)
		}
	}
}

func TestFailedItemsAreGroupedByCause(t *testing.T) {
	var out Outcome
	for i := range 23 {
		out.Items = append(out.Items, ItemOutcome{Item: PartitionText("a", int32(i)), Error: "broker 1 is down"})
	}
	for _, cause := range "uvwxyz" {
		out.Items = append(out.Items, ItemOutcome{Item: "b", Error: string(cause)})
	}
	const want = "elect: a-0, a-1, a-2 and 20 more: broker 1 is down; b: u; b: v; b: w; b: x; 2 more failed for other reasons"
	if got := out.Failed("elect").Error(); !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
