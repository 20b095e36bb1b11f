package controller

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// setGroups sets consumer.heartbeat.interval.ms of the groups, or deletes it if value is nil. It returns the errors.
func (w *world) setGroups(value *string, ids ...string) (refusals string) {
	change := &controllerv1.ConfigChange{
		Key: "consumer.heartbeat.interval.ms", Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: value,
	}
	if value == nil {
		change.Operation = controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE
	}
	req := &controllerv1.AlterConfigsRequest{}
	for _, id := range ids {
		req.Resources = append(req.Resources,
			&controllerv1.AlterConfigsResource{Type: resourceGroup, Name: id, Changes: []*controllerv1.ConfigChange{change}})
	}
	d := AlterConfigs(w.img, w.env, req)
	commit(w, d, nil)
	for _, r := range d.Reply.GetResources() {
		if r.GetError() != nil {
			refusals += r.GetName() + ": " + r.GetError().GetMessage() + "\n"
		}
	}
	return refusals
}

func TestTheGroupsWithConfigsAreLimited(t *testing.T) {
	t.Parallel()
	w, value := newWorld(t), proto.String("6000")
	var ids []string
	for i := range configuredGroupsMax - 1 {
		ids = append(ids, strconv.Itoa(i))
	}
	for some := range slices.Chunk(ids, 5000) {
		if got := w.setGroups(value, some...); got != "" {
			t.Fatal(got)
		}
	}
	if got := w.setGroups(proto.String("7000"),
		"last", "over", "0"); !strings.HasPrefix(got, "over: 10000 groups have configs") || strings.Count(got, "\n") != 1 {
		t.Errorf("at the limit: %q", got)
	}
	if got := w.setGroups(nil, "0", "over") + w.setGroups(value, "over"); got != "" {
		t.Errorf("after a removal: %q", got)
	}
}

func TestAHeartbeatMustFitIntoTheSession(t *testing.T) {
	w := newWorld(t)
	w.env.Defaults.Topics = topicconfig.Static{"group.consumer.max.heartbeat.interval.ms": "50000"}
	if got := w.setGroups(proto.String("45000"), "g"); !strings.Contains(got,
		"must be above consumer.heartbeat.interval.ms") {
		t.Errorf("got %q", got)
	}
	if got := w.setGroups(proto.String("44999"), "g"); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestGroupConfigsSurviveASnapshot(t *testing.T) {
	w := newWorld(t)
	w.setGroups(proto.String("6000"), "b/\n", "a")
	var file bytes.Buffer
	if err := fsm.WriteSnapshot(w.img, &file); err != nil {
		t.Fatal(err)
	}
	img, err := fsm.ReadSnapshot(&file)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Collect(img.ConfiguredGroups())
	if !slices.Equal(got, []string{"a", "b/\n"}) || img.Digest() != w.img.Digest() {
		t.Errorf("groups %q, digest %v, want %v", got, img.Digest(), w.img.Digest())
	}
}
