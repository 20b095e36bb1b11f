package controller

import (
	"testing"

	"github.com/cockroachdb/datadriven"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Only the first batch of a drain is committed. Both the next controller and a repeated request must finish it.
func TestAnInterruptedDrainIsFinished(t *testing.T) {
	drain := &controllerv1.HoldBrokerRequest{BrokerId: 1, Hold: metadatav1.BrokerHold_BROKER_HOLD_DRAINED}
	for name, finish := range map[string]func(*world) []*metadatav1.Batch{
		"the next controller": func(w *world) []*metadatav1.Batch { return ElectLeaderless(w.img, w.env).Batches },
		"a repetition":        func(w *world) []*metadatav1.Batch { return HoldBroker(w.img, w.env, drain).Batches },
	} {
		w := newWorld(t)
		w.cmdBrokers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "1"}, {Key: "2"}}})
		commit(w, CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{
			{Name: "foo", NumPartitions: 20, ReplicationFactor: 2},
		}}), nil)
		w.env.Limits.MaxRecordsPerBatch = 1
		w.fold(HoldBroker(w.img, w.env, drain).Batches[0])
		if b, _ := w.img.Broker(1); !b.Drained() || w.img.NumLedBy(1) != 10 {
			t.Fatalf("%s: the first batch is not the hold alone", name)
		}
		for _, b := range finish(w) {
			w.fold(b)
		}
		if n := w.img.NumLedBy(1); n != 0 {
			t.Errorf("%s: it still leads %d partitions", name, n)
		}
		if d := ElectLeaderless(w.img, w.env); len(d.Batches) > 0 || d.Reply {
			t.Errorf("%s: there is more to do: %v", name, d)
		}
	}
}
