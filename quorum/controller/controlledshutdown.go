package controller

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// beginShutdown returns the records that start a controlled shutdown, or complete an interrupted start.
//
// The flag comes first. The broker is still running and caught up, so without the flag leaders would add it back to the
// ISRs that it has just left (KIP-841).
//
// The shutdown does not wait for a successor. A partition that only this broker can lead goes offline now.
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
//
// Suppose that broker 1 stops while brokers 2 and 3 are active:
//
//	heartbeat of 1: wants to stop    its leaderships move, up to metadata offset 340
//	heartbeat of 2: applied 340
//	heartbeat of 1: wants to stop    not yet: broker 3 is at 320
//	heartbeat of 3: applied 345
//	heartbeat of 1: wants to stop    fenced, may shut down
//
// If broker 3 has died, the wait ends when it is fenced. Brokers in controlled shutdown are not active, so two of them
// never wait for each other.
func (e *Env) handedOver(img *fsm.Image, broker int32) bool {
	offset, ok := e.Liveness.ControlledShutdownOffset(broker)
	if !ok {
		offset = img.AppliedOffset()
	}
	return offset <= e.Liveness.LowestActiveOffset(img)
}

// redirectTime is the shortest controlled shutdown in a cluster with transactions. Kafka needs up to that long, because
// it waits for heartbeats that come every 2 s.
const redirectTime = 2 * time.Second

// redirectsProducers reports whether a broker should stay, to tell transactional producers that their coordinator has
// moved. librdkafka 2.16 learns that only from NOT_COORDINATOR. If the broker leaves the metadata first, the producer
// hangs (confluentinc/librdkafka#5511). Skiff's heartbeats alone would give it a third of a second.
func (e *Env) redirectsProducers(img *fsm.Image, broker int32) bool {
	if _, used := img.TopicByName(fsm.TransactionsTopic); !used || e.Liveness.LowestActiveOffset(img) == math.MaxInt64 {
		return false // without another active broker, the producers have nowhere to go
	}
	return e.Now.Sub(e.Liveness.brokers[broker].shutdownBegan) < redirectTime
}
