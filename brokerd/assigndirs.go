package brokerd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// assignDelay lets places that come together go into one request.
	assignDelay = 20 * time.Millisecond
	// assignBatchMax is how many places one request may have, as with Kafka's AssignmentsManager.
	assignBatchMax = 2250
	// assignRetryMin and assignRetryMax bound the pause after a request that was not taken, or not as a whole.
	assignRetryMin = 100 * time.Millisecond
	assignRetryMax = 10 * time.Second
	// assignTimeout ends an attempt whose answer does not come.
	assignTimeout = 30 * time.Second
)

// assignmentClient is what the assigner needs of quorum/client.
type assignmentClient interface {
	AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error)
}

// assigner tells the controller in which log directories the replicas of this broker are, as far as the metadata does not have
// that already: Kafka's AssignmentsManager. Its pace is its own, and a place that is still misplaced when it comes round is
// told again.
type assigner struct {
	controller assignmentClient
	nodeID     int32
	logger     hclog.Logger
	// epoch of the registration, -1 for none.
	epoch func() int64
	// misplaced lists what there is to tell; placed takes off what was taken.
	misplaced func() []replica.Place
	placed    func(...replica.Place)

	// poke has room for one: there may be something to tell.
	poke chan struct{}

	// run: owned by its goroutine. Why a place was refused, as it was logged last.
	lastError string
}

func (b *Broker) newAssigner() *assigner {
	return &assigner{
		controller: b.client, nodeID: b.cfg.NodeID, logger: b.logger.Named("assignments"), epoch: b.session.epoch, poke: make(chan struct{}, 1),
		misplaced: func() []replica.Place { return b.replicas.Misplaced() },
		placed:    func(list ...replica.Place) { b.replicas.Placed(list...) },
	}
}

// nudge has the assigner look whether there is something to tell. It does not wait.
func (a *assigner) nudge() {
	select {
	case a.poke <- struct{}{}:
	default:
	}
}

// run tells until ctx ends.
func (a *assigner) run(ctx context.Context) {
	for {
		select {
		case <-a.poke:
		case <-ctx.Done():
			return
		}
		retry := assignRetryMin
		for wait := assignDelay; pause(ctx, wait) && !a.sendAll(ctx); retry = min(2*retry, assignRetryMax) {
			wait = retry
		}
	}
}

// sendAll tells of every place that is wrong, and returns whether nothing has to be told again. A broker without registration
// has nobody to tell; its registration comes with a nudge.
func (a *assigner) sendAll(ctx context.Context) (done bool) {
	done = true
	for batch := range slices.Chunk(a.misplaced(), assignBatchMax) {
		epoch := a.epoch()
		if epoch < 0 {
			return true
		}
		told, err := a.send(ctx, epoch, batch)
		if err != nil {
			if ctx.Err() == nil {
				a.logger.Warn("the controller has not taken where replicas are; it is told again", "replicas", len(batch), "error", err)
			}
			return false
		}
		done = done && told
	}
	return done
}

// send tells of one batch and returns whether each of its places was taken, or is of no use.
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
		return false, fmt.Errorf("the answer has %d replicas, asked about %d", got, len(batch))
	}
	all = true
	for i, r := range resp.GetReplicas() {
		if !isFinal(r.GetError().GetCode()) {
			all = false
			if why := r.GetError().GetMessage(); why != a.lastError {
				a.lastError = why
				a.logger.Warn("the controller does not take where a replica is; it is told again", "error", why)
			}
			continue
		}
		a.placed(batch[i])
	}
	return all, nil
}

// isFinal tells whether a place need not be told again: it was taken, or the replica is none of ours any more, as the
// metadata will say.
func isFinal(code controllerv1.ErrorCode) bool {
	switch code {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID,
		controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, controllerv1.ErrorCode_ERROR_CODE_NOT_LEADER_OR_FOLLOWER:
		return true
	default:
		return false
	}
}
