package replica

import (
	"context"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// proposalsPerRequestMax bounds the partitions in one request (I20).
	proposalsPerRequestMax = 1000
	// alterTimeout ends a request whose answer does not come; the wishes are then asked again.
	alterTimeout = 5 * time.Second
	// alterRetry is the pause after a request that failed as a whole.
	alterRetry = 50 * time.Millisecond
)

// proposer carries ISR wishes to the active controller: batched, one request in flight. A wish stays in the queue
// until it is granted, refused for good, or overtaken by metadata; there is no deadline, since a wish that may
// have been committed must count until its fate is known (I15). At most one wish a partition is in the queue.
type proposer struct {
	m    *Manager
	wake chan struct{}

	mu sync.Mutex
	// mu guards the following.
	queue map[fsm.PartitionID]queuedProposal
}

type queuedProposal struct {
	p        *Partition
	proposal isrProposal
}

func newProposer(m *Manager) *proposer {
	return &proposer{m: m, wake: make(chan struct{}, 1), queue: map[fsm.PartitionID]queuedProposal{}}
}

// propose queues a wish; an older one of the partition is dead by then. It never blocks.
func (o *proposer) propose(p *Partition, proposal isrProposal) {
	o.mu.Lock()
	o.queue[p.id] = queuedProposal{p, proposal}
	o.mu.Unlock()
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

func (o *proposer) run(ctx context.Context) {
	for {
		select {
		case <-o.wake:
		case <-ctx.Done():
			return
		}
		for batch := o.nextBatch(); len(batch) > 0; batch = o.nextBatch() {
			if !o.send(ctx, batch) && !pause(ctx, alterRetry) {
				return
			}
		}
	}
}

// pause waits and returns false when ctx ended.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// nextBatch lists the wishes that are still wished for; the others leave the queue.
func (o *proposer) nextBatch() []queuedProposal {
	o.mu.Lock()
	queued := make([]queuedProposal, 0, len(o.queue))
	for _, q := range o.queue {
		queued = append(queued, q)
	}
	o.mu.Unlock()
	var batch []queuedProposal
	for _, q := range queued {
		if !q.p.proposalPending(q.proposal) {
			o.drop(q)
		} else if len(batch) < proposalsPerRequestMax {
			batch = append(batch, q)
		}
	}
	return batch
}

// drop takes a wish out of the queue unless a newer one is in its place.
func (o *proposer) drop(q queuedProposal) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now, ok := o.queue[q.p.id]; ok && now.proposal.leaderEpoch == q.proposal.leaderEpoch && now.proposal.partitionEpoch == q.proposal.partitionEpoch {
		delete(o.queue, q.p.id)
	}
}

// send sends one request and handles its answer; false asks for a pause.
func (o *proposer) send(ctx context.Context, batch []queuedProposal) bool {
	ctx, cancel := context.WithTimeout(ctx, alterTimeout)
	defer cancel()
	resp, err := o.m.cfg.Alter(ctx, o.request(batch))
	if err != nil {
		o.m.logger.Warn("the controller did not take an ISR change; it will be asked again", "partitions", len(batch), "error", err)
		return false
	}
	if len(resp.GetPartitions()) != len(batch) {
		o.m.logger.Error("the controller answered for another number of partitions", "asked", len(batch), "answered", len(resp.GetPartitions()))
		return false
	}
	done := true
	for i, r := range resp.GetPartitions() {
		done = o.handle(batch[i], r, resp.GetMetadataOffset()) && done
	}
	return done
}

func (o *proposer) request(batch []queuedProposal) *controllerv1.AlterPartitionsRequest {
	epoch := o.m.cfg.BrokerEpoch()
	req := &controllerv1.AlterPartitionsRequest{BrokerId: o.m.cfg.NodeID, BrokerEpoch: epoch}
	for _, q := range batch {
		a := &controllerv1.AlterPartition{
			TopicId: q.p.id.Topic.Bytes(), PartitionId: q.p.id.Partition,
			LeaderEpoch: q.proposal.leaderEpoch, PartitionEpoch: q.proposal.partitionEpoch,
		}
		for _, member := range q.proposal.isr {
			brokerEpoch := member.brokerEpoch
			if member.broker == o.m.cfg.NodeID {
				brokerEpoch = epoch
			}
			a.NewIsr = append(a.NewIsr, &controllerv1.ISRMember{BrokerId: member.broker, BrokerEpoch: brokerEpoch})
		}
		req.Partitions = append(req.Partitions, a)
	}
	return req
}

// aheadOf tells whether an answer that is true at a metadata offset must not be taken before that metadata: an ISR that got
// smaller may already be judged by another min.insync.replicas than the one that this broker knows, and those who left it
// may be eligible (KIP-966) for what would be acknowledged without them. The metadata brings the same ISR, behind the
// configs that it was decided on, and ends the wish. Unlike Kafka's leaders, which take it at once.
func (proposal isrProposal) aheadOf(img *fsm.Image, r *controllerv1.AlterPartitionResult, offset int64) bool {
	return !proposal.grows && r.GetPartitionEpoch() > proposal.partitionEpoch && img != nil && img.AppliedOffset() < offset
}

// handle takes one partition's answer, true at a metadata offset, and tells whether the wish is settled; the others are
// asked again.
func (o *proposer) handle(q queuedProposal, r *controllerv1.AlterPartitionResult, offset int64) bool {
	switch code := r.GetError().GetCode(); code {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
		o.m.counters.altered(q.proposal)
		if !q.proposal.aheadOf(o.m.applied.Load(), r, offset) {
			q.p.proposalAccepted(q.proposal, r.GetIsr(), r.GetLeaderEpoch(), r.GetPartitionEpoch())
		}
		o.m.logger.Info("ISR changed", "partition", q.p.name(), "isr", r.GetIsr(), "partition_epoch", r.GetPartitionEpoch())
	case controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA:
		o.m.logger.Info("an ISR change was refused", "partition", q.p.name(), "error", r.GetError().GetMessage())
		q.p.proposalRejected(q.proposal)
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_FENCED_LEADER_EPOCH, controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, controllerv1.ErrorCode_ERROR_CODE_NEW_LEADER_ELECTED:
		// Our metadata is behind: what is true now is on its way, and ends the wish.
		o.m.logger.Info("an ISR change waits for newer metadata", "partition", q.p.name(), "code", code, "error", r.GetError().GetMessage())
	default:
		o.m.logger.Warn("an ISR change was not decided; it will be asked again", "partition", q.p.name(), "code", code, "error", r.GetError().GetMessage())
		return false
	}
	o.drop(q)
	return true
}
