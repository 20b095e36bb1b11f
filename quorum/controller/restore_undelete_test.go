package controller

import (
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// A partition without any reported log is undeleted repeatedly, and starts empty each time. An absent broker may still
// have an old log. With a reused leader epoch, that log would appear to match the new one (I9).
func TestUndeleteNeverReusesALeaderEpoch(t *testing.T) {
	w := newWorld(t)
	do := func(command, subject, input string) string {
		return w.run(&datadriven.TestData{Cmd: command, CmdArgs: []datadriven.CmdArg{{Key: subject}}, Input: input})
	}
	w.up(1)
	w.create("t", []int32{1}, []int32{1})
	id, last := w.idOf("t"), int32(-1)
	for round := range 6 {
		topic, ok := w.img.Topic(id)
		if !ok {
			t.Fatalf("round %d: the topic is not back", round)
		}
		p, _ := topic.Partition(0)
		if p.Leader != 1 || p.LeaderEpoch <= last {
			t.Fatalf("round %d: I9: leader %d in leader epoch %d, after %d", round, p.Leader, p.LeaderEpoch, last)
		}
		last = p.LeaderEpoch
		commit(w, DeleteTopics(w.img, w.env,
			&controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: "t"}}}), nil)
		do("report", "1", "t-1 0/3 stray name=t of=2 rf=1 since=7")
		w.run(&datadriven.TestData{Cmd: "undelete", CmdArgs: []datadriven.CmdArg{{Key: "name", Vals: []string{"t"}}}})
		do("report", "1", "t-1 0/3")
		w.run(&datadriven.TestData{Cmd: "elect-inventories"})
	}
}

func TestUndeleteChangesConfigsInItsOwnBatch(t *testing.T) {
	w := newWorld(t)
	w.up(1)
	w.create("t", []int32{1})
	commit(w, DeleteTopics(w.img, w.env, &controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: "t"}}}), nil)
	w.run(&datadriven.TestData{Cmd: "report", CmdArgs: []datadriven.CmdArg{{Key: "1"}}, Input: "t-0 0/3 stray name=t of=1 rf=1 since=7"})
	undelete := func(key, value string) Decision[*controllerv1.UndeleteTopicResponse] {
		return UndeleteTopic(w.img, w.env, &controllerv1.UndeleteTopicRequest{Name: "t", ConfigChanges: []*controllerv1.ConfigChange{
			{Key: key, Value: &value, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET},
		}})
	}
	for key, value := range map[string]string{"retention.ms": "soon", "retention": "5", "internal.target.replicas": "3"} {
		if d := undelete(key, value); d.Refused == nil || d.Refused.Code != controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG {
			t.Errorf("%s=%s: got %v", key, value, d.Refused)
		}
	}
	d := undelete("retention.ms", "-1")
	commit(w, d, nil)
	if got, _ := w.img.ConfigValue(fsm.TopicResource("t"), "retention.ms"); got != "-1" || len(d.Batches) != 1 {
		t.Errorf("got retention.ms=%q in %d batches", got, len(d.Batches))
	}
}
