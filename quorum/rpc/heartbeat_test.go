package rpc_test

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// fencedBroker is an image with broker 1, fenced, and its broker epoch.
func fencedBroker(t *testing.T) (*fsm.Image, int64) {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	env := &controller.Env{Limits: controller.DefaultLimits(), Defaults: controller.KafkaDefaults()}
	env.Liveness = controller.NewLiveness(9*time.Second, controller.LongSessionTimeout)
	d := controller.RegisterBroker(img, env, &controllerv1.RegisterRequest{
		BrokerId: 1, IncarnationId: fsm.UUID{3}.Bytes(), PreviousBrokerEpoch: -1, Directories: [][]byte{fsm.UUID{4}.Bytes()},
		Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "localhost", Port: 9092}},
	})
	img, _, err = fsm.FoldBatches(img, d.Batches, 1)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := img.Broker(1)
	return img, b.Epoch
}

func TestAGoodbyeWaitsBehindTheHeartbeatThatIsBeingDecided(t *testing.T) {
	img, epoch := fencedBroker(t)
	coalescer := rpc.NewHeartbeatCoalescer[string]()
	var first, second rpc.BrokerSession
	ready := &controllerv1.SessionRequest{BrokerId: 1, BrokerEpoch: epoch, MetadataOffset: epoch}
	goodbye := &controllerv1.SessionRequest{BrokerId: 1, BrokerEpoch: epoch, Goodbye: true}
	for i, c := range []struct {
		session *rpc.BrokerSession
		req     *controllerv1.SessionRequest
		want    rpc.Action
		heard   bool
	}{
		{&first, ready, rpc.Decide, true},
		{&first, ready, rpc.Respond, true}, // skipped; the next heartbeat retries
		{&second, goodbye, rpc.Wait, false},
		{&second, goodbye, rpc.Respond, false}, // a goodbye is already waiting
	} {
		h := coalescer.Accept(c.session, img, c.req, "goodbye")
		if h.Action != c.want || h.RenewsSession != c.heard || (h.Response != nil) != (c.want == rpc.Respond) {
			t.Fatalf("heartbeat %d: %+v", i, h)
		}
	}
	if call, ok := coalescer.Decided(1); !ok || call != "goodbye" {
		t.Fatalf("the goodbye is lost: %q, %v", call, ok)
	}
	if h := coalescer.Accept(&first, img, ready, "late"); h.Action != rpc.Respond {
		t.Fatalf("a heartbeat beside the goodbye: %+v", h)
	}
	if call, ok := coalescer.Decided(1); ok {
		t.Fatalf("%q is decided twice", call)
	}
	if h := coalescer.Accept(&first, img, ready, ""); h.Action != rpc.Decide {
		t.Fatalf("nothing is decided any more: %+v", h)
	}
}

func TestOnlyTheLastSessionThatItsBrokerEndedWithoutAGoodbyeSaysSomething(t *testing.T) {
	img, epoch := fencedBroker(t)
	beat := func(epoch int64, goodbye bool) *controllerv1.SessionRequest {
		return &controllerv1.SessionRequest{BrokerId: 1, BrokerEpoch: epoch, Goodbye: goodbye}
	}
	for _, c := range []struct {
		name   string
		last   *controllerv1.SessionRequest
		others int
		byPeer bool
		want   bool
	}{
		{"it died", beat(epoch, false), 0, true, true},
		{"we ended it", beat(epoch, false), 0, false, false},
		{"it said goodbye", beat(epoch, true), 0, true, false},
		{"it has another one", beat(epoch, false), 1, true, false},
		{"of an earlier incarnation", beat(epoch-1, false), 0, true, false},
	} {
		coalescer := rpc.NewHeartbeatCoalescer[string]()
		for range c.others {
			coalescer.Accept(&rpc.BrokerSession{}, img, beat(epoch, false), "")
		}
		var s rpc.BrokerSession
		coalescer.Accept(&s, img, c.last, "")
		if broker, at, gone := coalescer.End(&s, img, c.byPeer); gone != c.want || gone && (broker != 1 || at != epoch) {
			t.Errorf("%s: broker %d in epoch %d, gone %v", c.name, broker, at, gone)
		}
		if _, _, gone := coalescer.End(&s, img, true); gone {
			t.Errorf("%s: it ended twice", c.name)
		}
	}
	var silent rpc.BrokerSession
	if _, _, gone := rpc.NewHeartbeatCoalescer[string]().End(&silent, img, true); gone {
		t.Error("a session without a heartbeat was attributed to a broker")
	}
}

func TestASessionIsOfOneBroker(t *testing.T) {
	img, epoch := fencedBroker(t)
	coalescer := rpc.NewHeartbeatCoalescer[string]()
	var s rpc.BrokerSession
	coalescer.Accept(&s, img, &controllerv1.SessionRequest{BrokerId: 1, BrokerEpoch: epoch}, "")
	h := coalescer.Accept(&s, img, &controllerv1.SessionRequest{BrokerId: 2}, "")
	if h.Action != rpc.Reject || h.Refusal == nil || h.RenewsSession {
		t.Fatalf("a heartbeat of another broker: %+v", h)
	}
}
