package txn

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// verifierConnections bounds the connections to each coordinator. There are several, because a verification usually
	// waits for a write, and often for the markers of the previous transaction.
	verifierConnections = 8
	// verifyWait is how long a coordinator may delay its response. The verifier then asks again for the transactions
	// that are still waiting.
	// Otherwise one transaction with an offline partition would make all others in its request time out.
	verifyWait = 100 * time.Millisecond
	// verificationsMax bounds the transactions in a request, because each takes a goroutine of the receiver.
	verificationsMax = requestBytesMax / entryBytes
	// verifyVersion is the version of AddPartitionsToTxn between brokers.
	verifyVersion = 5
)

type (
	verifyRequest  = kmsg.AddPartitionsToTxnRequestTransaction
	verifyResponse = kmsg.AddPartitionsToTxnResponseTransaction
)

// Verifier asks coordinators whether partitions belong to a transaction (KIP-890), and answers other brokers for this
// broker's coordinator. It is safe for concurrent use.
type Verifier struct {
	local  func(context.Context, state.Verification) state.Verdict
	outbox outbox[verifyRequest, verifyResponse]
	log    loglimit.Logger
}

// NewVerifier returns a Verifier. local is [Coordinator.Verify] of this broker.
func NewVerifier(peers Peers, local func(context.Context, state.Verification) state.Verdict) *Verifier {
	v := &Verifier{local: local, log: loglimit.New(peers.Logger, loglimit.DefaultInterval)}
	v.outbox = outbox[verifyRequest, verifyResponse]{
		peers: peers, purpose: "verifier", connectionsMax: verifierConnections,
		wrap: func(entries []verifyRequest) kmsg.Request {
			req := &kmsg.AddPartitionsToTxnRequest{Version: verifyVersion, Transactions: entries}
			setNumber(&req.UnknownTags, tagWaitMs, verifyWait.Milliseconds())
			return req
		},
		unwrap: func(r kmsg.Response) ([]verifyResponse, error) {
			resp := r.(*kmsg.AddPartitionsToTxnResponse)
			return resp.Transactions, kerr.ErrorForCode(resp.ErrorCode)
		},
	}
	v.outbox.open()
	return v
}

// Close closes the connections. Later verifications by other brokers fail.
func (v *Verifier) Close() { v.outbox.close() }

// Verify returns the answer of the transaction's coordinator. That is COORDINATOR_NOT_AVAILABLE if the coordinator
// cannot be reached, or if ctx ends first.
func (v *Verifier) Verify(ctx context.Context, q state.Verification) state.Verdict {
	unavailable := state.Verdict{Refusal: kerr.CoordinatorNotAvailable}
	img := v.outbox.peers.Image()
	topic, ok := img.TopicByName(fsm.TransactionsTopic)
	if !ok {
		return unavailable
	}
	p, _ := topic.Partition(group.PartitionOf(q.TransactionalID, topic.NumPartitions()))
	switch {
	case p.Leader == v.outbox.peers.NodeID:
		return v.local(ctx, q)
	case p.Leader < 0:
		return unavailable
	}
	completed := make(chan *entry[verifyRequest, verifyResponse], 1)
	e := &entry[verifyRequest, verifyResponse]{abandoned: ctx.Done(), completed: completed}
	e.request, e.bytes = encodeVerification(img, q)
	for {
		v.outbox.add(p.Leader, e)
		select {
		case <-completed:
		case <-ctx.Done():
			return unavailable
		}
		if e.err != nil {
			v.log.Warn("cannot verify transactions with their coordinator", "broker", p.Leader, "error", e.err)
			return unavailable
		}
		if verdict := decodeVerdict(q, &e.response); verdict.Refusal != kerr.RequestTimedOut {
			return verdict
		}
	}
}

// encodeVerification keeps the order of the partitions. It also returns an upper bound of the encoded size.
func encodeVerification(img *fsm.Image, q state.Verification) (_ verifyRequest, size int) {
	req := verifyRequest{TransactionalID: q.TransactionalID, ProducerID: q.ProducerID, ProducerEpoch: q.ProducerEpoch, VerifyOnly: !q.Add}
	size = entryBytes + len(q.TransactionalID) + partitionBytes*len(q.Partitions)
	for i, p := range q.Partitions {
		if i == 0 || p.Topic != q.Partitions[i-1].Topic {
			t := kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: nameOf(img, p.Topic)}
			t.UnknownTags.Set(tagTopicID, p.Topic.Bytes())
			req.Topics, size = append(req.Topics, t), size+len(t.Topic)
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p.Partition)
	}
	return req, size
}

// decodeVerdict is the inverse of encodeVerdict. A response that does not fit q counts as a retriable error.
func decodeVerdict(q state.Verification, resp *verifyResponse) state.Verdict {
	var verdict state.Verdict
	n := 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch {
			case p.ErrorCode == 0:
			case p.ErrorCode == kerr.TransactionAbortable.Code && n < len(q.Partitions):
				verdict.Refusal, verdict.Missing = kerr.TransactionAbortable, append(verdict.Missing, q.Partitions[n])
			default:
				return state.Verdict{Refusal: kerr.TypedErrorForCode(p.ErrorCode)}
			}
			n++
		}
	}
	epoch, ok := numberOf(&resp.UnknownTags, tagCoordinatorEpoch)
	if !ok || n != len(q.Partitions) {
		return state.Verdict{Refusal: kerr.CoordinatorNotAvailable}
	}
	verdict.CoordinatorEpoch = int32(epoch)
	slices.SortFunc(verdict.Missing, fsm.PartitionID.Compare)
	return verdict
}

// Serve answers AddPartitionsToTxn from version 4. The caller has checked that a broker sent it. The transactions wait
// concurrently.
func (v *Verifier) Serve(ctx context.Context, req *kmsg.AddPartitionsToTxnRequest) *kmsg.AddPartitionsToTxnResponse {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	if len(req.Transactions) == 0 || len(req.Transactions) > verificationsMax {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	if ms, ok := numberOf(&req.UnknownTags, tagWaitMs); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
		defer cancel()
	}
	img := v.outbox.peers.Image()
	resp.Transactions = make([]verifyResponse, len(req.Transactions))
	var others sync.WaitGroup
	for i := 1; i < len(req.Transactions); i++ {
		others.Go(func() { resp.Transactions[i] = v.serveOne(ctx, img, &req.Transactions[i]) })
	}
	resp.Transactions[0] = v.serveOne(ctx, img, &req.Transactions[0])
	others.Wait()
	return resp
}

func (v *Verifier) serveOne(ctx context.Context, img *fsm.Image, req *verifyRequest) verifyResponse {
	q := state.Verification{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch, Add: !req.VerifyOnly}
	for i, t := range req.Topics {
		id, tagged := topicIDOf(&req.Topics[i].UnknownTags)
		if topic, ok := img.TopicByName(t.Topic); ok && !tagged {
			id = topic.ID()
		}
		for _, p := range t.Partitions {
			q.Partitions = append(q.Partitions, fsm.PartitionID{Topic: id, Partition: p})
		}
	}
	unknown := func(id fsm.PartitionID) bool {
		_, ok := img.Partition(id)
		return !ok
	}
	if slices.ContainsFunc(q.Partitions, unknown) {
		return encodeVerdict(req, 0, func(i int) *kerr.Error {
			if unknown(q.Partitions[i]) {
				return kerr.UnknownTopicOrPartition
			}
			return kerr.OperationNotAttempted
		})
	}
	verdict := v.local(ctx, q)
	if verdict.Refusal == kerr.CoordinatorNotAvailable && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		verdict.Refusal = kerr.RequestTimedOut
	}
	return encodeVerdict(req, verdict.CoordinatorEpoch, func(i int) *kerr.Error { return verdict.Of(q.Partitions[i]) })
}

// encodeVerdict returns the response to req. refusalOf returns the result of the request's i-th partition.
func encodeVerdict(req *verifyRequest, coordinatorEpoch int32, refusalOf func(i int) *kerr.Error) verifyResponse {
	resp := verifyResponse{TransactionalID: req.TransactionalID}
	setNumber(&resp.UnknownTags, tagCoordinatorEpoch, int64(coordinatorEpoch))
	n := 0
	for _, t := range req.Topics {
		out := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			result := kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p}
			if refusal := refusalOf(n); refusal != nil {
				result.ErrorCode = refusal.Code
			}
			out.Partitions, n = append(out.Partitions, result), n+1
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}
