package main

import (
	"testing"
	"time"
)

func TestTheCheckerRejectsALeaderWithAShorterLog(t *testing.T) {
	o := DefaultOptions(5)
	o.Brokers, o.FaultMean, o.Lossy, o.Moves, o.Configs, o.DataTopics = 3, 0, 0, 0, 0, 1
	s := New(o)
	s.runFor(10 * time.Second)
	for _, id := range sortedKeys(s.check.parts) {
		was := *s.check.parts[id]
		followers := minus(was.isr, []int32{was.leader})
		if len(followers) == 0 || len(s.check.shadow(followers[0], id)) == 0 {
			continue
		}
		was.lastKnown = was.isr
		d := s.brokerByID(followers[0]).disk(id)
		d.shadow = d.shadow[:len(d.shadow)-1]
		if !s.check.hasLongestLog(id, &was, was.leader) || s.check.hasLongestLog(id, &was, followers[0]) {
			t.Error("the checker must accept the full log and reject the shortened one")
		}
		return
	}
	t.Fatal("no partition has replicated records")
}
