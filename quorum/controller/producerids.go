package controller

import (
	"math"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ProducerIDBlock is the number of producer ids that a broker reserves at a time. With blocks, most InitProducerId
// requests need no metadata write.
const ProducerIDBlock = 1000

// ReserveProducerIDs implements Kafka's AllocateProducerIds (KIP-730). A block is never handed out twice, even if its
// broker dies before using it. Two producers with one id would have their records dropped as duplicates.
//
// A retry after a lost response reserves another block. That wastes 1,000 of 2^63 ids and needs no stored response.
func ReserveProducerIDs(img *fsm.Image, env *Env, req *controllerv1.ReserveProducerIDsRequest) Decision[*controllerv1.ReserveProducerIDsResponse] {
	b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch())
	if !ok {
		stale := staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch())
		return refuse[*controllerv1.ReserveProducerIDsResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	first := img.NextProducerID()
	if first > math.MaxInt64-ProducerIDBlock {
		return refuse[*controllerv1.ReserveProducerIDsResponse](controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
			"producer ids are exhausted: the next id is %d, and a block needs %d", first, ProducerIDBlock)
	}
	record := &metadatav1.Record{Kind: &metadatav1.Record_ProducerIds{ProducerIds: &metadatav1.ProducerIDs{
		BrokerId: b.ID, BrokerEpoch: b.Epoch, NextProducerId: first + ProducerIDBlock,
	}}}
	why := reason("producer_ids_reserved", "broker %d reserved a block of producer ids", b.ID)
	return Decision[*controllerv1.ReserveProducerIDsResponse]{
		Batches: env.batches(img, why, []*metadatav1.Record{record}),
		Reply:   &controllerv1.ReserveProducerIDsResponse{FirstProducerId: first, Count: ProducerIDBlock},
	}
}
