package output

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestMessageHasNumbersKafkasIDsAndAllFields(t *testing.T) {
	id := fsm.UUID{0xfb, 0xff}
	removal := &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: id.Bytes()}}
	data, err := json.Marshal([]any{
		Message(&controllerv1.ListAwaitingResponse{Lineage: fsm.LineageID{Number: 2, UUID: id}.Proto(), WaitMs: 1 << 40}),
		Message(&controllerv1.DryRun{Records: []*metadatav1.Record{{Kind: removal}}}),
		Message(&controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST}),
	})
	for _, want := range []string{
		`"lineage":"2/-_8AAAAAAAAAAAAAAAAAAA"`, `"wait_ms":1099511627776`, `"confirmed":false`, `"elections":[]`,
		`"records":[{"remove_topic":{`, `"topic_id":"-_8AAAAAAAAAAAAAAAAAAA"`, `"before":null`,
		`"code":"ERROR_CODE_INVALID_REQUEST"`,
	} {
		if !strings.Contains(string(data), want) {
			t.Errorf("%s is not in %s (%v)", want, data, err)
		}
	}
}

func TestYAMLQuotesStringsThatLookLikeOtherValues(t *testing.T) {
	for _, text := range []string{"", "12", "1e3", "true", "null", "off", "No", "1:10", "2026-01-31T15:04:05Z"} {
		var out strings.Builder
		if err := Print(&out, YAML, []string{text}, Rows{}); err != nil || out.String() != `- "`+text+"\"\n" {
			t.Errorf("%q is printed as %q (%v)", text, &out, err)
		}
	}
}
