package rpc

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// grown returns an image with the registration of broker 1, followed by further records.
func grown(t *testing.T, brokerEpoch int64, records int) *fsm.Image {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(),
		Lineage:   fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}.Proto(), NextMetadataOffset: brokerEpoch,
	})
	if err != nil {
		t.Fatal(err)
	}
	batch := &metadatav1.Batch{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: 1, BrokerEpoch: brokerEpoch, IncarnationId: fsm.UUID{1, 7}.Bytes(), Fenced: true,
		Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
		Directories: [][]byte{fsm.UUID{2, 7}.Bytes()},
	}}}}}
	value := "v"
	for range records {
		batch.Records = append(batch.Records, &metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
			ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER, Key: "k", Value: &value,
		}}})
	}
	if img, _, err = fsm.FoldBatches(img, []*metadatav1.Batch{batch}, 1); err != nil {
		t.Fatal(err)
	}
	return img
}

// The caught-up time follows KIP-836, and a new incarnation resets it.
func TestObserverCaughtUpTime(t *testing.T) {
	const epoch = 5
	o := NewObservers()
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	beat := func(offset int64, img *fsm.Image, s int) {
		o.record(&controllerv1.SessionRequest{BrokerId: 1, BrokerEpoch: epoch, MetadataOffset: offset}, img, at(s))
	}
	want := func(img *fsm.Image, next int64, heard, caughtUp int) {
		t.Helper()
		ms := func(s int) int64 {
			if s < 0 {
				return -1
			}
			return at(s).UnixMilli()
		}
		list := o.List(img)
		if len(list) != 1 {
			t.Fatalf("%v", list)
		}
		if got := list[0]; got.GetBrokerId() != 1 || got.GetNextMetadataOffset() != next ||
			got.GetHeardMs() != ms(heard) || got.GetCaughtUpMs() != ms(caughtUp) ||
			len(got.GetDirectoryId()) != 16 {
			t.Errorf("%v, want next %d, heard at %d, caught up at %d", got, next, heard, caughtUp)
		}
	}
	img := grown(t, epoch, 10) // next is 16
	want(img, -1, -1, -1)
	beat(-1, img, 1)
	want(img, 0, 1, -1)
	beat(15, img, 2)
	want(img, 16, 2, 2)
	more := grown(t, epoch, 20) // 26
	beat(18, more, 3)
	want(more, 19, 3, 2) // it has reached the controller's offset at the previous heartbeat
	beat(20, more, 4)
	want(more, 21, 4, 2)
	beat(25, grown(t, epoch, 30), 5)
	want(more, 26, 5, 4)
	want(grown(t, epoch+1, 3), -1, -1, -1)
	var none *Observers
	none.record(&controllerv1.SessionRequest{}, img, at(1))
	if none.List(img) != nil {
		t.Error("a nil Observers lists brokers")
	}
}
