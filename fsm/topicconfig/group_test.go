package topicconfig

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestGroupSettingsStayWithinTheBrokersBounds(t *testing.T) {
	var records []*metadatav1.Record
	for key, value := range map[string]string{"consumer.session.timeout.ms": "50000", "consumer.heartbeat.interval.ms": "15000"} {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Config{
			Config: &metadatav1.Config{ResourceType: fsm.GroupResource("").Type, ResourceName: "own", Key: key, Value: &value},
		}})
	}
	img := image(t, nil, map[string]string{"group.consumer.assignment.interval.ms": "0"})
	img, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{{Records: records}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	const s = time.Second
	for _, row := range []struct {
		group  string
		static Static
		want   GroupSettings
	}{
		{"other", nil, GroupSettings{45 * s, 5 * s, 0}},
		{"other", Static{"group.consumer.session.timeout.ms": "60000"}, GroupSettings{60 * s, 5 * s, 0}},
		{"own", Static{"group.consumer.session.timeout.ms": "60000"}, GroupSettings{50 * s, 15 * s, 0}},
		{"own", Static{
			"group.consumer.min.session.timeout.ms": "55000", "group.consumer.max.heartbeat.interval.ms": "6000",
		}, GroupSettings{55 * s, 6 * s, 0}},
		{"own", Static{
			"group.consumer.min.session.timeout.ms": "1", "group.consumer.max.session.timeout.ms": "10000",
		}, GroupSettings{10 * s, 5 * s, 0}},
	} {
		if got := OfGroup(img, row.static, row.group); got != row.want {
			t.Errorf("%+v: got %+v", row, got)
		}
	}
}
