package brokerd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// assignDelay batches assignments that arrive close together.
	assignDelay = 20 * time.Millisecond
	// assignBatchMax bounds the assignments per request, as in Kafka's AssignmentsManager.
	assignBatchMax = 2250
	// assignRetryMin and assignRetryMax bound the backoff after a request that failed in whole or in part.
	assignRetryMin = 100 * time.Millisecond
	assignRetryMax = 10 * time.Second
	// assignTimeout bounds one request.
	assignTimeout = 30 * time.Second
)

// assignmentClient is the part of the quorum client that the assigner uses.
type assignmentClient interface {
	AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error)
}

// assigner reports a replica's log directory to the controller whenever the metadata has a different one (KIP-858,
// Kafka's AssignmentsManager). The controller needs this to know which replicas a failed directory takes offline.
type assigner struct {
	controller assignmentClient
	nodeID     int32
	logger     hclog.Logger
	// epoch returns the broker epoch, or -1 if the broker is not registered.
	epoch func() int64
	// misplaced returns the assignments to send. placed removes assignments from that list.
	misplaced func() []replica.Place
	placed    func(...replica.Place)

	// poke wakes run. It has a buffer of one.
	poke chan struct{}

	// lastError is the last rejection logged, to avoid repeating it. The run goroutine owns it.
	lastError string
}

func (b *Broker) newAssigner() *assigner {
	return &assigner{
		controller: b.client, nodeID: b.cfg.NodeID, logger: b.logger.Named("assignments"),
		epoch: b.session.epoch, poke: make(chan struct{}, 1),
		misplaced: func() []replica.Place { return b.replicas.Misplaced() },
		placed:    func(list ...replica.Place) { b.replicas.Placed(list...) },
	}
}

// nudge makes the assigner check for work. It does not block.
func (a *assigner) nudge() {
	select {
	case a.poke <- struct{}{}:
	default:
	}
}

// run sends assignments until ctx is done.
func (a *assigner) run(ctx context.Context) {
	for {
		select {
		case <-a.poke:
		case <-ctx.Done():
			return
		}
		retry := assignRetryMin
		for wait := assignDelay; sleep.For(ctx, wait) && !a.sendAll(ctx); retry = min(2*retry, assignRetryMax) {
			wait = retry
		}
	}
}

// sendAll sends all pending assignments and returns false if any needs a retry. An unregistered broker sends nothing;
// registration triggers another nudge.
func (a *assigner) sendAll(ctx context.Context) (done bool) {
	done = true
	for batch := range slices.Chunk(a.misplaced(), assignBatchMax) {
		epoch := a.epoch()
		if epoch < 0 {
			return true
		}
		final, err := a.send(ctx, epoch, batch)
		if err != nil {
			if ctx.Err() == nil {
				a.logger.Warn("cannot report replica directories to the controller; retrying", "replicas", len(batch), "error", err)
			}
			return false
		}
		done = done && final
	}
	return done
}

// send sends one batch and reports whether every assignment got a final result.
func (a *assigner) send(ctx context.Context, epoch int64, batch []replica.Place) (all bool, err error) {
	req := &controllerv1.AssignReplicasRequest{BrokerId: a.nodeID, BrokerEpoch: epoch}
	for _, p := range batch {
		req.Replicas = append(req.Replicas, &controllerv1.ReplicaAssignmentToDirectory{
			TopicId: p.ID.Topic.Bytes(), PartitionId: p.ID.Partition, Directory: p.Directory.Bytes(),
		})
	}
	ctx, cancel := context.WithTimeout(ctx, assignTimeout)
	defer cancel()
	resp, err := a.controller.AssignReplicas(ctx, req)
	if err != nil {
		return false, err
	}
	if got := len(resp.GetReplicas()); got != len(batch) {
		return false, fmt.Errorf("the response has %d replicas, expected %d", got, len(batch))
	}
	all = true
	for i, r := range resp.GetReplicas() {
		if !isFinal(r.GetError().GetCode()) {
			all = false
			if why := r.GetError().GetMessage(); why != a.lastError {
				a.lastError = why
				a.logger.Warn("controller rejected a replica's directory; retrying", "error", why)
			}
			continue
		}
		a.placed(batch[i])
	}
	return all, nil
}

// isFinal reports whether an assignment needs no retry: it succeeded, or the replica no longer belongs to this broker.
func isFinal(code controllerv1.ErrorCode) bool {
	switch code {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID,
		controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_NOT_LEADER_OR_FOLLOWER:
		return true
	default:
		return false
	}
}
