package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// proposalsPerRequestMax bounds the partitions in one request (I20).
	proposalsPerRequestMax = 1000
	// alterTimeout is the timeout of one request. Its proposals are then sent again.
	alterTimeout = 5 * time.Second
	// alterRetry is the delay before proposals are sent again.
	alterRetry = 50 * time.Millisecond
)

// controllerLink is how this broker sends AlterPartitions requests; see Config.
type controllerLink struct {
	self        int32
	brokerEpoch func() int64
	alter       func(context.Context, *controllerv1.AlterPartitionsRequest) (
		*controllerv1.AlterPartitionsResponse, error)
}

// proposer sends ISR proposals to the active controller in batches, one request at a time, like Kafka's
// AlterPartitionManager. The queue holds at most one proposal for each partition.
//
// A proposal is retried until it is accepted, rejected or superseded by newer metadata. It never expires, because a
// request that timed out may still have been committed (I15).
type proposer struct {
	controller controllerLink
	images     *images
	counters   *counters
	logger     hclog.Logger

	wake chan struct{}
	// next lists the partitions of the next batches. It is sorted, because every node copies a part of the image for each
	// topic in a batch. run owns it.
	next []fsm.PartitionID

	mu sync.Mutex
	// mu guards the following.
	queue map[fsm.PartitionID]queuedProposal
}

type queuedProposal struct {
	p        *Partition
	proposal isrProposal
}

func newProposer(controller controllerLink, images *images, counters *counters, logger hclog.Logger) *proposer {
	return &proposer{
		controller: controller, images: images, counters: counters, logger: logger,
		wake: make(chan struct{}, 1), queue: map[fsm.PartitionID]queuedProposal{},
	}
}

// propose queues a proposal and replaces any older one for the same partition. It does not block.
func (o *proposer) propose(p *Partition, proposal isrProposal) {
	o.mu.Lock()
	// Callers do not hold the partition's mutex, so a superseded proposal can arrive after its successor.
	if q := o.queue[p.id]; q.p != p || q.proposal.partitionEpoch <= proposal.partitionEpoch {
		o.queue[p.id] = queuedProposal{p, proposal}
	}
	o.mu.Unlock()
	signal(o.wake)
}

func (o *proposer) run(ctx context.Context) {
	for {
		select {
		case <-o.wake:
		case <-ctx.Done():
			return
		}
		for batch := o.nextBatch(); len(batch) > 0; batch = o.nextBatch() {
			if !o.send(ctx, batch) && !sleep.For(ctx, alterRetry) {
				return
			}
		}
	}
}

// nextBatch returns proposals that are still pending, and drops the superseded ones that it meets. It copies them
// first, so that it does not acquire a partition's mutex while holding its own.
func (o *proposer) nextBatch() (batch []queuedProposal) {
	for len(batch) == 0 {
		if len(o.next) == 0 {
			o.mu.Lock()
			o.next = slices.Collect(maps.Keys(o.queue))
			o.mu.Unlock()
			slices.SortFunc(o.next, fsm.PartitionID.Compare)
		}
		n := min(len(o.next), proposalsPerRequestMax)
		if n == 0 {
			return nil
		}
		o.mu.Lock()
		for _, id := range o.next[:n] {
			batch = append(batch, o.queue[id]) // only run removes proposals
		}
		o.mu.Unlock()
		o.next = o.next[n:]
		batch = slices.DeleteFunc(batch, func(q queuedProposal) bool {
			superseded := !q.p.proposalPending(q.proposal)
			if superseded {
				o.drop(q)
			}
			return superseded
		})
	}
	return batch
}

// drop removes a proposal from the queue, unless a newer one has replaced it.
func (o *proposer) drop(q queuedProposal) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now, ok := o.queue[q.p.id]; ok && now.proposal.leaderEpoch == q.proposal.leaderEpoch &&
		now.proposal.partitionEpoch == q.proposal.partitionEpoch {
		delete(o.queue, q.p.id)
	}
}

// send sends one request and handles the response. It returns false if some proposals must be retried.
func (o *proposer) send(ctx context.Context, batch []queuedProposal) bool {
	ctx, cancel := context.WithTimeout(ctx, alterTimeout)
	defer cancel()
	resp, err := o.controller.alter(ctx, o.request(batch))
	if err != nil {
		o.logger.Warn("ISR change request failed; retrying", "partitions", len(batch), "error", err)
		return false
	}
	if len(resp.GetPartitions()) != len(batch) {
		o.logger.Error("ISR change response has the wrong number of partitions",
			"expected", len(batch), "received", len(resp.GetPartitions()))
		return false
	}
	done, grown := true, 0
	for i, r := range resp.GetPartitions() {
		q := batch[i]
		done = o.handle(q, r, resp.GetMetadataOffset()) && done
		switch {
		case r.GetError().GetCode() != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
		case q.proposal.offersLeadership:
			o.logger.Info("the controller found too few replicas to replace this leader", "partition", q.p.name())
		case q.proposal.grows && len(batch) > partitionLinesMax:
			grown++
		default:
			o.logger.Info("ISR changed", "partition", q.p.name(), "isr", r.GetIsr(), "partition_epoch", r.GetPartitionEpoch())
		}
	}
	if grown > 0 {
		o.logger.Info("followers joined the ISR", "partitions", grown, "metadata_offset", resp.GetMetadataOffset())
	}
	return done
}

// request builds an AlterPartitions request. Each member carries the broker epoch of its last fetch, so the controller
// can reject a follower that has restarted since then (KIP-903).
func (o *proposer) request(batch []queuedProposal) *controllerv1.AlterPartitionsRequest {
	epoch := o.controller.brokerEpoch()
	req := &controllerv1.AlterPartitionsRequest{BrokerId: o.controller.self, BrokerEpoch: epoch}
	for _, q := range batch {
		req.Partitions = append(req.Partitions, ISRProposal{q.proposal}.Item(q.p.id, o.controller.self, epoch))
	}
	return req
}

// aheadOf reports whether the leader must wait for the metadata at offset instead of applying a smaller ISR from the
// response. Kafka applies it immediately.
//
// For example, min.insync.replicas was raised from 1 to 2, but this broker has not seen that yet. The ISR shrinks to
// one member, and the controller makes the removed follower an eligible leader (KIP-966). With the old setting, this
// leader would acknowledge records that the eligible follower lacks. The metadata delivers the config and the ISR in
// the right order.
func (proposal isrProposal) aheadOf(img *fsm.Image, r *controllerv1.AlterPartitionResult, offset int64) bool {
	return !proposal.grows && r.GetPartitionEpoch() > proposal.partitionEpoch && img != nil && img.AppliedOffset() < offset
}

// handle processes the result for one partition, which is valid as of the given metadata offset. It returns false if
// the proposal must be retried.
//
// A stale partition epoch must not discard the proposal. Suppose that the first attempt added broker 3, and its
// response was lost. The retry then fails with INVALID_UPDATE_VERSION. Going back to the old ISR would stop counting a
// replica that the controller can elect (I15).
//
// INELIGIBLE_REPLICA is different. The controller checks the epochs first, so this error shows that the ISR is
// unchanged.
//
// It drops the proposal before it updates the partition. After the update, a fetch can queue a new proposal with the
// same epochs, and drop would remove that one.
func (o *proposer) handle(q queuedProposal, r *controllerv1.AlterPartitionResult, offset int64) bool {
	switch code := r.GetError().GetCode(); code {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
		o.drop(q)
		o.counters.altered(q.proposal)
		if !q.proposal.aheadOf(o.images.applied.Load(), r, offset) {
			q.p.proposalAccepted(q.proposal, r.GetIsr(), r.GetLeaderEpoch(), r.GetPartitionEpoch())
		}
	case controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA:
		o.drop(q)
		o.logger.Info("ISR change rejected", "partition", q.p.name(), "error", r.GetError().GetMessage())
		q.p.proposalRejected(q.proposal)
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_FENCED_LEADER_EPOCH, controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, controllerv1.ErrorCode_ERROR_CODE_NEW_LEADER_ELECTED:
		o.drop(q)
		// The local metadata is out of date. The proposal stays pending until a newer delta supersedes it.
		o.logger.Info("ISR change is outdated; waiting for newer metadata",
			"partition", q.p.name(), "code", code, "error", r.GetError().GetMessage())
	default:
		o.logger.Warn("ISR change failed; retrying",
			"partition", q.p.name(), "code", code, "error", r.GetError().GetMessage())
		return false
	}
	return true
}
