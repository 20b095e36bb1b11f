package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Refuse returns an error response to a request of [Transactions.Handle]. Versions from before KIP-588 get
// INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
func Refuse(request kmsg.Request, refusal *kerr.Error) kmsg.Response {
	if _, ok := request.(*VerifyRequest); ok {
		return &VerifyResponse{Verdict: Verdict{Refusal: refusal}}
	}
	fencedFrom := int16(2)
	if _, ok := request.(*kmsg.InitProducerIDRequest); ok {
		fencedFrom = 4
	}
	if refusal == kerr.ProducerFenced && request.GetVersion() < fencedFrom {
		refusal = kerr.InvalidProducerEpoch
	}
	return answer(request, refusal.Code, noProducer)
}

// success returns the response to a request that was executed. p is the producer from now on.
func (s *Transactions) success(request kmsg.Request, p producer) kmsg.Response {
	if _, ok := request.(*VerifyRequest); ok {
		return &VerifyResponse{Verdict: Verdict{CoordinatorEpoch: s.cfg.CoordinatorEpoch}}
	}
	return answer(request, 0, p)
}

func answer(request kmsg.Request, code int16, p producer) kmsg.Response {
	if req, ok := request.(*kmsg.AddPartitionsToTxnRequest); ok {
		return answerPartitions(req, func(string, int32) int16 { return code })
	}
	response := request.ResponseKind()
	switch resp := response.(type) {
	case *kmsg.InitProducerIDResponse:
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, p.id, p.epoch
	case *kmsg.EndTxnResponse:
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, p.id, p.epoch
	case *kmsg.AddOffsetsToTxnResponse:
		resp.ErrorCode = code
	case *kmsg.ListTransactionsResponse:
		resp.ErrorCode = code
	case *kmsg.DescribeTransactionsResponse:
		for _, id := range request.(*kmsg.DescribeTransactionsRequest).TransactionalIDs {
			resp.TransactionStates = append(resp.TransactionStates,
				kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: code})
		}
	}
	return response
}

// answerPartitions sets a code on every partition, because a client's AddPartitionsToTxn has no top-level error code.
func answerPartitions(req *kmsg.AddPartitionsToTxnRequest, codeOf func(topic string, partition int32) int16) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	resp.Topics = make([]kmsg.AddPartitionsToTxnResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := &resp.Topics[i]
		out.Topic, out.Partitions = t.Topic, make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))
		for j, number := range t.Partitions {
			out.Partitions[j].Partition, out.Partitions[j].ErrorCode = number, codeOf(t.Topic, number)
		}
	}
	return resp
}
