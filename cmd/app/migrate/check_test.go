package migrate

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
)

// No Skiff can be the source of these findings.
func TestCheckNamesWhatOnlyOtherSourcesHave(t *testing.T) {
	var c Check
	selector, err := fsm.Mirror{Topics: ".*", ExcludeTopics: "c_d"}.Selector()
	if err != nil {
		t.Fatal(err)
	}
	c.selectTopics(map[string]source.Topic{"a.b": {}, "a_b": {}, "c.d": {}, "c_d": {}, "e f": {}}, selector)
	if c.checkGroupType("jobs", "share") || !c.checkGroupType("app", "streams") || !c.checkGroupType("g", "consumer") {
		t.Error("only the offsets of a share group are left out")
	}
	tokens := make([]kmsg.DescribeDelegationTokenResponseTokenDetail, 2)
	c.countListed(&kmsg.DescribeDelegationTokenResponse{TokenDetails: tokens}, nil)
	c.countListed(&kmsg.DescribeDelegationTokenResponse{ErrorCode: kerr.DelegationTokenAuthDisabled.Code}, nil)
	c.countListed(&kmsg.DescribeDelegationTokenResponse{}, io.EOF)
	c.countListed(&kmsg.ListConfigResourcesResponse{Version: 1}, kerr.UnsupportedVersion)
	c.countListed(&kmsg.ListConfigResourcesResponse{Version: 1}, io.EOF)
	want := []Finding{
		{Blocks, "the names a.b and a_b differ only in"}, {Blocks, `"e f"`},
		{ByHand, "share group jobs:"}, {ByHand, "streams group app:"}, {ByHand, "2 delegation tokens: create new ones"},
		{ByHand, "cannot list the delegation tokens: EOF"}, {ByHand, "cannot list the group configs: EOF"},
	}
	if !slices.EqualFunc(c.Findings, want, func(a, b Finding) bool {
		return a.Kind == b.Kind && strings.Contains(a.Text, b.Text)
	}) {
		t.Errorf("got  %v\nwant %v", c.Findings, want)
	}
}
