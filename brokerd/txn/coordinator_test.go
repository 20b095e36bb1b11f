package txn

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/txn/state"
)

func TestListValidatesItsFilters(t *testing.T) {
	c := New(Config{Logger: hclog.NewNullLogger()})
	for pattern, valid := range map[string]bool{
		"": true, "(": false, "app-.*": true, strings.Repeat("x", 9<<10): false,
		"(?i)[" + strings.Repeat("B-\U0001e942", 169) + "]": false,
	} {
		resp := c.List(t.Context(),
			&kmsg.ListTransactionsRequest{TransactionalIDPattern: &pattern, StateFilters: []string{"Dead", "Open"}}, nil)
		if valid != (resp.ErrorCode != kerr.InvalidRegularExpression.Code) ||
			valid && !slices.Equal(resp.UnknownStateFilters, []string{"Open"}) {
			t.Errorf("%.10q: %+v", pattern, resp)
		}
	}
}

// Loading can exceed the limit for ids. The loaded ids must still be able to work.
func TestAccountsHaveSeparateLimits(t *testing.T) {
	b := New(Config{BytesMax: 800, Logger: hclog.NewNullLogger()}).budget
	if !b.Allows(state.IDs, 700) || b.Allows(state.IDs, 701) {
		t.Errorf("the limits are %v", b.limits)
	}
	b.Add(state.IDs, 5000)
	if b.Allows(state.IDs, 1) || !b.Allows(state.Work, 100) || b.Allows(state.Work, 101) {
		t.Errorf("with too many ids, the limits %v do not hold", b.limits)
	}
}
