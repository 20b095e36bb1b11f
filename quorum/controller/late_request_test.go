package controller

import (
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A request that reached a broker before its fencing is refused, even after a controller failover.
func TestALateRequestIsRefused(t *testing.T) {
	w := newWorld(t)
	for id := range int32(2) {
		w.up(id + 1)
	}
	create := RefuseLate(CreateTopics)
	code := func(heard int64) controllerv1.ErrorCode {
		t.Helper()
		d := create(w.img, w.env, &controllerv1.CreateTopicsRequest{
			Context: &controllerv1.RequestContext{ForwardedBy: &controllerv1.ForwardingBroker{BrokerId: 2, MetadataOffset: heard}},
		})
		if d.Refused == nil {
			return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
		}
		return d.Refused.Code
	}
	arrived := w.img.AppliedOffset()
	if c := code(arrived); c != 0 {
		t.Fatalf("a request in time is refused: %s", c)
	}
	b, _ := w.img.Broker(2)
	commit(w, HoldBroker(w.img, w.env,
		&controllerv1.HoldBrokerRequest{BrokerId: 2, Hold: metadatav1.BrokerHold_BROKER_HOLD_FENCED}), nil)
	for _, next := range []func(){
		func() {},
		func() { w.liveness.Reset(w.img, w.env.Now) }, // another controller
		func() {
			commit(w, HoldBroker(w.img, w.env, &controllerv1.HoldBrokerRequest{BrokerId: 2}), nil)
			commit(w, Heartbeat(w.img, w.env,
				&controllerv1.SessionRequest{BrokerId: 2, BrokerEpoch: b.Epoch, MetadataOffset: w.img.AppliedOffset()}), nil)
		},
	} {
		next()
		if c := code(arrived); c != controllerv1.ErrorCode_ERROR_CODE_REQUEST_LATE {
			t.Fatalf("a late request is answered %s", c)
		}
		if c := code(w.img.AppliedOffset()); c != 0 {
			t.Fatalf("a request that arrived after the fencing is refused: %s", c)
		}
	}
	if b, _ := w.img.Broker(2); b.Fenced {
		t.Fatal("the broker is still fenced")
	}
}

// A request must not apply to a later topic with the same name.
func TestARequestMeansTheTopicThatItsBrokerKnew(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	topics := []*controllerv1.CreatableTopic{{Name: "foo", NumPartitions: 1, ReplicationFactor: 1}}
	commit(w, CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{Topics: topics}), nil)
	first, _ := w.img.TopicByName("foo")
	req := &controllerv1.DeleteTopicsRequest{
		Topics:  []*controllerv1.DeletableTopic{{Name: "foo"}},
		Context: &controllerv1.RequestContext{KnownTopics: []*controllerv1.KnownTopic{{Name: "foo", TopicId: first.ID().Bytes()}}},
	}
	remove := RefuseLate(DeleteTopics)
	commit(w, remove(w.img, w.env, req), nil)
	if _, ok := w.img.TopicByName("foo"); ok {
		t.Fatal("the topic is still there")
	}
	if d := remove(w.img, w.env, req); d.Refused != nil {
		t.Fatalf("the wrapper refused an unknown topic: %v", d.Refused)
	}
	commit(w, CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{Topics: topics}), nil)
	d := remove(w.img, w.env, req)
	if d.Refused == nil || d.Refused.Code != controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION {
		t.Fatalf("the new topic is deleted by a request that means the old one: %v", d.Reply)
	}
}
