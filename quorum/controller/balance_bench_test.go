package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// BenchmarkBalancerRound measures a round after the hundredth broker has joined a cluster of 100,000 partitions. Only
// check and start run in the event loop, so only they can delay a request.
func BenchmarkBalancerRound(b *testing.B) {
	w := newWorld(b)
	w.env.Defaults.Topics = topicconfig.Static{topicconfig.BalanceMode: "auto", topicconfig.BalanceSettleMs: "0"}
	first := &datadriven.TestData{}
	for id := range 99 {
		first.CmdArgs = append(first.CmdArgs, datadriven.CmdArg{Key: fmt.Sprint(id + 1)})
	}
	w.cmdCluster(first)
	for n := range 100 {
		d := CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{
			Topics: []*controllerv1.CreatableTopic{{Name: fmt.Sprint("t", n), NumPartitions: 1000, ReplicationFactor: 3}},
		})
		img, _, err := fsm.FoldBatches(w.img, d.Batches, w.img.ControllerEpoch())
		if err != nil {
			b.Fatal(err)
		}
		w.img = img
	}
	w.cmdBrokers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "100"}}})
	w.reportDisks(10<<40, nil)
	w.env.Now = w.env.Now.Add(time.Minute)
	in := CheckBalance(w.img, w.env).Reply
	plan, err := in.Plan()
	if err != nil || plan.StartMoves(w.img, w.env).Reply == 0 {
		b.Fatalf("no move starts: %v", err)
	}
	for name, step := range map[string]func(){
		"check": func() { CheckBalance(w.img, w.env) },
		"plan":  func() { _, _ = in.Plan() },
		"start": func() { plan.StartMoves(w.img, w.env) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				step()
			}
		})
	}
}
