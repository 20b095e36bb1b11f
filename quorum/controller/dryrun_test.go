package controller

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A topic has no margin before its creation or after its deletion. That must not be shown as a margin of 0.
func TestMarginsAreOfThePartitionsThatExist(t *testing.T) {
	state := func(margin int32) *controllerv1.DryRunState { return &controllerv1.DryRunState{Margin: margin} }
	for _, c := range []struct {
		name    string
		states  []*controllerv1.DryRunState
		margin  int32
		counted int32
	}{
		{"none exists", []*controllerv1.DryRunState{nil, nil}, 0, 0},
		{"only the second exists", []*controllerv1.DryRunState{nil, state(2)}, 2, 1},
		{"the smallest is in the middle", []*controllerv1.DryRunState{state(2), state(-1), nil, state(1)}, -1, 3},
	} {
		got := &controllerv1.DryRunCluster{}
		for _, s := range c.states {
			countMargin(got, s)
		}
		if got.GetMinMargin() != c.margin || got.GetChangedPartitions() != c.counted {
			t.Errorf("%s: margin %d of %d partitions, want %d of %d",
				c.name, got.GetMinMargin(), got.GetChangedPartitions(), c.margin, c.counted)
		}
	}
}

// valuesOf runs a request as a dry run and then for real. It returns the values that the dry run showed.
func valuesOf[Req, Resp proto.Message](w *world, decide func(*fsm.Image, *Env, Req) Decision[Resp], req Req) []string {
	trial := proto.Clone(req)
	trial.ProtoReflect().Set(trial.ProtoReflect().Descriptor().Fields().ByName("validate_only"), validateOnly)
	var said []string
	shown := dryRunOf(WithDryRun(decide)(w.img, w.env, trial.(Req)).Reply)
	for _, v := range shown.GetValues() {
		said = append(said, fmt.Sprintf("%s: %s -> %s", v.GetName(), v.GetBefore(), v.GetAfter()))
	}
	said = append(said, shown.GetIrreversible()...)
	commit(w, decide(w.img, w.env, req), nil)
	return said
}

func TestDryRunsShowValuesBeforeAndAfter(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	w.create("orders", []int32{1})
	configs := func(kind int32, name, key string, value *string) []string {
		change := &controllerv1.ConfigChange{Key: key, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: value}
		if value == nil {
			change.Operation = controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE
		}
		return valuesOf(w, AlterConfigs,
			&controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{
				{Type: kind, Name: name, Changes: []*controllerv1.ConfigChange{change}},
			}})
	}
	quota := func(value *float64) []string {
		return valuesOf(w, AlterClientQuotas, &controllerv1.AlterClientQuotasRequest{Entries: []*controllerv1.AlterQuotas{{
			Entity: []*metadatav1.QuotaEntity{
				{Type: "user", Name: proto.String("alice")},
			}, Changes: []*controllerv1.QuotaChange{{Key: "producer_byte_rate", Value: value}},
		}}})
	}
	hold := func(hold metadatav1.BrokerHold) []string {
		return valuesOf(w, HoldBroker, &controllerv1.HoldBrokerRequest{BrokerId: 1, Hold: hold})
	}
	for i, c := range []struct{ got, want []string }{
		{configs(resourceTopic, "orders", "retention.ms", proto.String("1000")), []string{
			"retention.ms of topic orders: not set: 604800000 by default -> 1000",
		}},
		{configs(resourceTopic,
			"orders", "retention.ms", proto.String("2000")), []string{"retention.ms of topic orders: 1000 -> 2000"}},
		{configs(resourceBroker, "",
			"log.retention.ms", proto.String("5000")), []string{"log.retention.ms of cluster: not set -> 5000"}},
		{configs(resourceTopic, "orders", "retention.ms", nil), []string{
			"retention.ms of topic orders: 2000 -> not set: 5000 from the cluster",
		}},
		{quota(proto.Float64(1 << 30)), []string{"producer_byte_rate of user alice: not set -> 1073741824"}},
		{quota(nil), []string{"producer_byte_rate of user alice: 1073741824 -> not set"}},
		{configs(resourceBroker, "1",
			"log.retention.ms", proto.String("2")), []string{"log.retention.ms of broker 1: not set -> 2"}},
		{hold(metadatav1.BrokerHold_BROKER_HOLD_DRAINED), []string{"hold of broker 1: none -> drained"}},
		{hold(metadatav1.BrokerHold_BROKER_HOLD_FENCED), []string{"hold of broker 1: drained -> fenced"}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%d: got %q\nwant %q", i, c.got, c.want)
		}
	}
}

// A dry run must warn before compaction is turned on, and before __consumer_offsets is deleted.
func TestDryRunsWarnOfPermanentLoss(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	for _, name := range []string{"orders", "events", "__consumer_offsets"} {
		w.create(name, []int32{1})
	}
	set := func(kind int32, name, key, value string) []string {
		return valuesOf(w,
			AlterConfigs, &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{{Type: kind,
				Name: name, Changes: []*controllerv1.ConfigChange{
					{Key: key, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: proto.String(value)},
				}}}})[1:]
	}
	remove := func(name string) []string {
		return valuesOf(w, DeleteTopics,
			&controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: name}}})
	}
	const compacted = " becomes compacted: only the newest record of each key is kept, and records without a key are removed"
	const deleted = " and its 1 partitions are deleted; `skiff topic undelete` can recover them for 24 hours, or less if a broker runs low on disk space"
	for i, c := range []struct{ got, want []string }{
		{set(resourceTopic, "orders", "cleanup.policy", "compact"), []string{"topic orders" + compacted}},
		{set(resourceTopic, "orders", "cleanup.policy", "compact,delete"), nil},
		{set(resourceTopic, "__consumer_offsets", "cleanup.policy",
			"compact"), []string{"topic __consumer_offsets" + compacted}},
		{set(resourceBroker, "1", "log.cleanup.policy", "compact"), []string{"topic events" + compacted}},
		{set(resourceBroker, "", "log.cleanup.policy", "compact"), []string{"topic events" + compacted}},
		{remove("events"), []string{"topic events" + deleted}},
		{remove("__consumer_offsets"), []string{
			"topic __consumer_offsets" +
				deleted, "every consumer group loses its committed offsets and restarts according to auto.offset.reset",
		}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%d: got %q\nwant %q", i, c.got, c.want)
		}
	}
}

func TestDryRunOfUnregisterNamesTheRecords(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	w.up(2)
	w.create("alone", []int32{1})
	w.create("copied", []int32{1, 2})
	commit(w, fenceBroker(w.img, w.env, 1, reason("broker_process_gone", "it has stopped")), nil)
	said := valuesOf(w, UnregisterBroker, &controllerv1.UnregisterBrokerRequest{BrokerId: 1})
	want := "alone-0: only broker 1 has all records; they are lost if it starts again with an empty disk"
	if len(said) != 2 || said[1] != want {
		t.Errorf("got %q, want %q", said, want)
	}
}

// A partition without an ISR keeps its ELR when min.insync.replicas changes.
func TestDryRunWarnsOnlyOfELRsThatAreCleared(t *testing.T) {
	w := newModelWorld(t)
	h := &moves{world: w}
	for id := range int32(3) {
		w.up(id + 1)
	}
	w.create("led", []int32{1, 2})
	w.create("leaderless", []int32{2, 3})
	h.configure("led", "min.insync.replicas", "2")
	h.configure("leaderless", "min.insync.replicas", "2")
	w.env.Now = w.env.Now.Add(2 * w.liveness.SessionTimeout())
	w.beatAll([]int32{2, 3})
	commit(w, ExpireSessions(w.img, w.env), nil)
	for topic, want := range map[string]int{"led": 1, "leaderless": 0} {
		change := &controllerv1.ConfigChange{
			Key: "min.insync.replicas", Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: proto.String("1"),
		}
		d := WithDryRun(AlterConfigs)(w.img, w.env, &controllerv1.AlterConfigsRequest{
			ValidateOnly: true, Resources: []*controllerv1.AlterConfigsResource{
				{Type: resourceTopic, Name: topic, Changes: []*controllerv1.ConfigChange{change}},
			},
		})
		if got := d.Reply.GetDryRun().GetIrreversible(); len(got) != want {
			t.Errorf("topic %s: got the warnings %q, want %d", topic, got, want)
		}
	}
}
