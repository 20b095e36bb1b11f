package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
)

// Raft cannot notice that all its disks were rolled back together, for example to last night's machine images. Only the
// brokers can: they have committed records that the leader lacks. A controller would reuse those offsets, epochs and
// producer ids. So the leader does not act as the controller while a broker reports such a position.
const (
	// rollbackTTL is how long a report counts. Brokers repeat theirs every second, so only a false one expires.
	rollbackTTL = 10 * time.Second
	// rollbackBarrierTimeout limits one attempt of raftBarrier.
	rollbackBarrierTimeout = 2 * time.Second
	// rollbackBarrierPause is the time between two attempts.
	rollbackBarrierPause = 10 * time.Millisecond
)

type rollbackConfig struct {
	*local
	raft    *raftNode
	machine *stateMachine
	feed    *feed.Feed
	history *history.Log // nil if the node keeps no history
	// positions are the brokers' reports.
	positions *brokerPositions
	// snapshotIndex returns the Raft index of the last snapshot.
	snapshotIndex func() uint64
	// blockedByTransfer is called when Raft rejects an entry because a leadership transfer is in progress.
	blockedByTransfer func()
}

// rollback detects that the quorum lacks metadata that a broker has applied.
type rollback struct {
	rollbackConfig
	// brokerAhead wakes followLeadership when a broker reports metadata that the image lacks.
	brokerAhead signal
	// brokerReported wakes awaitBrokerPositions.
	brokerReported signal
	// entryLookups is the semaphore of hasOtherEntry, and lookupLog rate-limits its errors.
	entryLookups chan struct{}
	lookupLog    loglimit.Limiter
	// rolledBack holds the result of reason, or nil.
	rolledBack atomic.Pointer[string]
}

func newRollback(c rollbackConfig) *rollback {
	return &rollback{
		rollbackConfig: c, brokerAhead: make(signal, 1), brokerReported: make(signal, 1), entryLookups: make(chan struct{}, entryLookupsMax),
	}
}

// reported is called after a broker's position has been recorded.
func (r *rollback) reported(ctx context.Context, p *quorumv1.BrokerPosition) {
	r.brokerReported.set()
	if r.raft.State() == raft.Leader && r.lacksPosition(ctx, p) {
		r.brokerAhead.set()
	}
}

// reason describes the evidence for a rollback, or returns "".
func (r *rollback) reason() string {
	if reason := r.rolledBack.Load(); reason != nil {
		return *reason
	}
	return ""
}

// check updates the reason and reports whether it is set. Only followLeadership calls it.
func (r *rollback) check() bool {
	p := r.findLostPosition()
	if p == nil {
		r.rolledBack.Store(nil)
		return false
	}
	img := r.machine.image.Load()
	reason := fmt.Sprintf("the quorum's disks were rolled back: broker %d has metadata offset %d of controller epoch %d, which this quorum lacks (it is at offset %d, epoch %d)",
		p.GetBrokerId(), p.GetApplied().GetNextMetadataOffset()-1, p.GetApplied().GetControllerEpoch(), img.AppliedOffset(), img.ControllerEpoch())
	if r.rolledBack.Swap(&reason) == nil {
		r.logger.Error("committed metadata is missing; this node will not act as the controller", "reason", reason,
			"fix", "run `skiff quorum recover --dry-run`; but if no disk was restored, stop that broker or add its certificate to tls.denied.peers")
	}
	return true
}

// findLostPosition returns a report that proves a rollback, or nil.
func (r *rollback) findLostPosition() *quorumv1.BrokerPosition {
	if r.raft.State() != raft.Leader {
		return nil
	}
	reports := r.positions.newerThan(rollbackTTL)
	lacks := func(p *quorumv1.BrokerPosition) bool { return r.lacksPosition(r.ctx, p) }
	if !slices.ContainsFunc(reports, lacks) {
		return nil
	}
	// This node may be deposed, or slower than the follower that serves the broker. A barrier excludes both: afterwards
	// the image has everything that was committed before the reports arrived.
	if r.rolledBack.Load() == nil && r.raftBarrier() != nil || r.machine.err() != nil {
		return nil
	}
	if i := slices.IndexFunc(reports, lacks); i >= 0 {
		return reports[i]
	}
	return nil
}

// raftBarrier commits and applies an entry that uses no metadata offset. It retries while this node leads, because
// a slow disk, a long log or a leadership transfer that fails must not disable the check.
func (r *rollback) raftBarrier() error {
	for term := r.raft.CurrentTerm(); ; {
		ctx, cancel := context.WithTimeout(r.ctx, rollbackBarrierTimeout)
		err := awaitFuture(ctx, r.raft.Barrier(rollbackBarrierTimeout))
		cancel()
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(err, raft.ErrEnqueueTimeout)
		transferring := errors.Is(err, raft.ErrLeadershipTransferInProgress)
		if transferring {
			r.blockedByTransfer()
		}
		if err == nil || !timedOut && !transferring || !r.raft.leadsIn(term) {
			return err
		}
		if !sleep.For(r.ctx, rollbackBarrierPause) {
			return r.ctx.Err()
		}
	}
}

// expiry returns a channel that fires when the evidence must be checked again, or nil if there is none.
func (r *rollback) expiry() <-chan time.Time {
	if r.rolledBack.Load() == nil {
		return nil
	}
	return time.After(time.Second)
}
