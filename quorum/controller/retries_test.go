package controller

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// A retry gets the stored response and writes nothing, even on a controller that has only the image.
func TestARetryGetsTheFirstAnswer(t *testing.T) {
	w := newWorld(t)
	for id := range int32(3) {
		w.up(id + 1)
	}
	create := Idempotent(WithDryRun(CreateTopics))
	req := &controllerv1.CreateTopicsRequest{
		Topics: []*controllerv1.CreatableTopic{{Name: "foo", NumPartitions: 2, ReplicationFactor: 2}},
	}
	first := create(w.img, w.env, req)
	commit(w, first, nil)
	topic, ok := w.img.TopicByName("foo")
	if !ok || first.Reply.GetTopics()[0].GetError() != nil {
		t.Fatalf("%v", first.Reply)
	}
	elsewhere := *w.env
	elsewhere.Liveness = NewLiveness(w.liveness.SessionTimeout(), LongSessionTimeout)
	again := create(w.img, &elsewhere, req)
	if len(again.Batches) > 0 || again.Reply.GetMetadataOffset() != w.img.AppliedOffset() {
		t.Errorf("the retry writes %v, answered at %d of %d",
			again.Batches, again.Reply.GetMetadataOffset(), w.img.AppliedOffset())
	}
	again.Reply.MetadataOffset = 0
	if !proto.Equal(again.Reply, first.Reply) ||
		string(again.Reply.GetTopics()[0].GetTopicId()) != string(topic.ID().Bytes()) {
		t.Errorf("answered %v, first %v", again.Reply, first.Reply)
	}
	elsewhere.RequestID = fsm.UUID{0xbb, 2}
	other := create(w.img, &elsewhere, req)
	if other.Reply.GetTopics()[0].GetError().GetCode() != controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
		t.Errorf("another request is answered %v", other.Reply)
	}
	trial := proto.Clone(req).(*controllerv1.CreateTopicsRequest)
	trial.ValidateOnly = true
	if preview := create(w.img, w.env, trial); preview.Reply.GetTopics()[0].GetError() == nil {
		t.Errorf("a dry run with a used request id returned %v", preview.Reply)
	}
}

// A response that is too large is not stored (I20). The request still takes effect, and its retry is decided again.
func TestAnOversizedResponseIsNotStored(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	req := &controllerv1.CreateTopicsRequest{}
	for i := range 200 {
		req.Topics = append(req.Topics,
			&controllerv1.CreatableTopic{Name: fmt.Sprint("topic-", i), NumPartitions: 1, ReplicationFactor: 1})
	}
	create := Idempotent(CreateTopics)
	commit(w, create(w.img, w.env, req), nil)
	w.env.Limits.MaxRecordsPerBatch = 2
	w.env.RequestID = fsm.UUID{0xbb, 3}
	commit(w, create(w.img, w.env, &controllerv1.CreateTopicsRequest{
		Topics: []*controllerv1.CreatableTopic{{Name: "full", NumPartitions: 1, ReplicationFactor: 1}},
	}), nil)
	if w.img.NumTopics() != 201 {
		t.Errorf("%d topics", w.img.NumTopics())
	}
	for a := range w.img.StoredResponses() {
		t.Errorf("kept %d bytes", len(a.Body))
	}
}
