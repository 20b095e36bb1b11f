package controller

import (
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// beginShutdown returns the records that start a controlled shutdown, or complete an interrupted start.
func (e *Env) beginShutdown(img *fsm.Image, b *fsm.Broker) []*metadatav1.Record {
	var records []*metadatav1.Record
	if !b.InControlledShutdown {
		records = append(records, registrationChange(&metadatav1.BrokerRegistrationChange{
			BrokerId: b.ID, BrokerEpoch: b.Epoch, InControlledShutdown: proto.Bool(true),
		}))
	}
	return append(records, e.leaveISRs(img, []int32{b.ID})...)
}

// handedOver reports whether every active broker has applied the leader changes of a controlled shutdown. If the broker
// stopped earlier, the others would still send clients to it. A new controller does not know the offset of those
// changes and uses its own applied offset, which is at least as high.
func (e *Env) handedOver(img *fsm.Image, broker int32) bool {
	offset, ok := e.Liveness.ControlledShutdownOffset(broker)
	if !ok {
		offset = img.AppliedOffset()
	}
	return offset <= e.Liveness.LowestActiveOffset(img)
}
