package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// mirrorCommands returns the script commands for mirrors. Their input is a request in protobuf's text format.
func (w *world) mirrorCommands() map[string]func(*datadriven.TestData) string {
	return map[string]func(*datadriven.TestData) string{
		"mirror-create": func(d *datadriven.TestData) string {
			return commitMirror(w, CreateMirror, parsed(w, d, &controllerv1.CreateMirrorRequest{}))
		},
		"mirror-alter": func(d *datadriven.TestData) string {
			return commitMirror(w, AlterMirror, parsed(w, d, &controllerv1.AlterMirrorRequest{}))
		},
		"mirror-delete": func(d *datadriven.TestData) string {
			return commitMirror(w, DeleteMirror, parsed(w, d, &controllerv1.DeleteMirrorRequest{}))
		},
		"promote": w.cmdPromote, "follow": w.cmdFollow,
	}
}

func parsed[M proto.Message](w *world, d *datadriven.TestData, req M) M {
	if err := prototext.Unmarshal([]byte(d.Input), req); err != nil {
		w.t.Fatalf("%s: %v", d.Input, err)
	}
	return req
}

func commitMirror[Req any, Resp interface{ GetDryRun() *controllerv1.DryRun }](
	w *world, decide func(*fsm.Image, *Env, Req) Decision[Resp], req Req,
) string {
	return commit(w, WithDryRun(decide)(w.img, w.env, req), func(r Resp) (text string) {
		for _, v := range r.GetDryRun().GetValues() {
			text += fmt.Sprintf("would change %s: %s -> %s\n", v.GetName(), v.GetBefore(), v.GetAfter())
		}
		for _, line := range r.GetDryRun().GetIrreversible() {
			text += "irreversible: " + line + "\n"
		}
		return text
	})
}

// cmdPromote gives each topic its present id, unless it has one.
func (w *world) cmdPromote(d *datadriven.TestData) string {
	req := parsed(w, d, &controllerv1.PromoteTopicsRequest{})
	for _, known := range req.GetTopics() {
		if t, ok := w.img.TopicByName(known.GetName()); ok && known.TopicId == nil {
			known.TopicId = t.ID().Bytes()
		}
	}
	return commitMirror(w, PromoteTopics, req)
}

// followRequest is from broker 1, which has read the cluster kafka for the mirror old.
func (w *world) followRequest() *controllerv1.FollowTopicsRequest {
	b, _ := w.img.Broker(1)
	return &controllerv1.FollowTopicsRequest{BrokerId: 1, BrokerEpoch: b.Epoch, Mirror: "old", SourceClusterId: "kafka"}
}

func (w *world) cmdFollow(d *datadriven.TestData) string {
	req := w.followRequest()
	proto.Merge(req, parsed(w, d, &controllerv1.FollowTopicsRequest{}))
	for _, t := range req.GetTopics() {
		if t.GetReplicationFactor() == 0 {
			t.ReplicationFactor = -1
		}
	}
	return commit(w, FollowTopics(w.img, w.env, req), func(r *controllerv1.FollowTopicsResponse) (text string) {
		for _, t := range r.GetTopics() {
			text += fmt.Sprintf("%s: %s\n", t.GetName(), outcomeText(t.GetError()))
		}
		return text
	})
}

// mirrorText formats a record of mirrors. It returns "" for other kinds.
func mirrorText(r *metadatav1.Record) string {
	if m, err := fsm.MirrorFromRecord(r.GetMirror()); err == nil {
		return fmt.Sprintf("mirror %s %s", m.Name, m)
	} else if t, err := fsm.TopicMirrorFromRecord(r.GetTopicMirror()); err == nil {
		return fmt.Sprintf("topic %s %s", t.Topic, t)
	}
	return when(r.GetRemoveMirror() != nil, "remove mirror "+r.GetRemoveMirror().GetName())
}

func mirroringWorld(t *testing.T) *world {
	w := newWorld(t)
	w.run(&datadriven.TestData{Cmd: "brokers", CmdArgs: []datadriven.CmdArg{{Key: "1"}}})
	w.run(&datadriven.TestData{Cmd: "mirror-create", Input: `mirror {name: "old" source_cluster_id: "kafka" topics: ".*"}`})
	return w
}

// With small limits, topics and promotions span batches. Each prefix is valid, and has no writable copy (I37).
func TestALargeSourceIsFollowedAndPromotedWithinTheLimits(t *testing.T) {
	w := mirroringWorld(t)
	w.env.Limits.MaxRecordsPerBatch, w.env.Limits.MaxPartitionsPerRequest = 8, 50
	write := func(batches []*metadatav1.Batch, mirrored bool) {
		for _, b := range batches {
			if len(b.GetRecords()) > w.env.Limits.MaxRecordsPerBatch {
				t.Fatalf("a batch has %d records", len(b.GetRecords()))
			}
			w.fold(b)
			for topic := range w.img.Topics() {
				if mirrored && !w.img.IsMirrored(topic.Name()) {
					t.Fatalf("topic %s is writable", topic.Name())
				}
			}
		}
	}
	req := w.followRequest()
	for i := range 20 {
		req.Topics = append(req.Topics, &controllerv1.SourceTopic{Name: fmt.Sprint("t", i), NumPartitions: 10, ReplicationFactor: 1})
	}
	write(FollowTopics(w.img, w.env, req).Batches[:1], true) // a failover loses the rest of the first topic
	for _, want := range []int{50, 100, 150, 200, 200} {
		d := FollowTopics(w.img, w.env, req)
		write(d.Batches, true)
		postponed := d.Reply.GetTopics()[19].GetError().GetCode() == controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED
		if got := w.img.NumPartitions(); got != want || postponed != (want < 200) {
			t.Fatalf("got %d partitions, want %d; the last topic has %v", got, want, d.Reply.GetTopics()[19])
		}
	}
	promote := &controllerv1.PromoteTopicsRequest{Mirror: "old"}
	for topic := range w.img.Topics() {
		promote.Topics = append(promote.Topics, &controllerv1.KnownTopic{Name: topic.Name(), TopicId: topic.ID().Bytes()})
	}
	write(PromoteTopics(w.img, w.env, promote).Batches[:1], false)
	write(PromoteTopics(w.img, w.env, promote).Batches, false)
	if d := DeleteMirror(w.img, w.env, &controllerv1.DeleteMirrorRequest{Name: "old"}); d.Refused != nil {
		t.Errorf("after the retry of the promotion: %v", d.Refused)
	}
}

func TestMirrorsAndTheirRequestsAreBounded(t *testing.T) {
	w := mirroringWorld(t)
	for i := 2; i <= fsm.MaxMirrors+1; i++ {
		got := w.run(&datadriven.TestData{
			Cmd: "mirror-create", Input: fmt.Sprintf(`mirror {name: "m%d" source_cluster_id: "kafka" topics: ".*"}`, i),
		})
		if strings.Contains(got, "the limit is") != (i > fsm.MaxMirrors) {
			t.Errorf("mirror %d: %s", i, got)
		}
	}
	req := w.followRequest()
	req.Topics = make([]*controllerv1.SourceTopic, maxFollowedTopics+1)
	if d := FollowTopics(w.img, w.env, req); d.Refused == nil {
		t.Errorf("%d topics are accepted", len(req.GetTopics()))
	}
	w.env.Limits.MaxPartitionsPerRequest = 1 << 31
	req.Topics = []*controllerv1.SourceTopic{{Name: "t", NumPartitions: maxPartitionsByMirrors + 1, ReplicationFactor: 1}}
	if d := FollowTopics(w.img, w.env, req); len(d.Batches) > 0 || d.Reply.GetTopics()[0].GetError() == nil {
		t.Errorf("the cluster can grow beyond %d partitions", maxPartitionsByMirrors)
	}
}
