package controller

import (
	"testing"

	"github.com/cockroachdb/datadriven"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// TestUndeleteNeverReusesALeaderEpoch: a partition of which no log is left to report begins empty, again and again. A broker
// that was away may still have one of the earlier logs; it must not agree with a later one by its leader epoch (I9).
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
		commit(w, DeleteTopics(w.img, w.env, &controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: "t"}}}), nil)
		do("report", "1", "t-1 0/3 stray name=t of=2 rf=1 since=7")
		w.run(&datadriven.TestData{Cmd: "undelete", CmdArgs: []datadriven.CmdArg{{Key: "name", Vals: []string{"t"}}}})
		do("report", "1", "t-1 0/3")
		w.run(&datadriven.TestData{Cmd: "elect-inventories"})
	}
}
