package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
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

// rollbackReason describes the evidence for a rollback, or returns "".
func (m *member) rollbackReason() string {
	if reason := m.rolledBack.Load(); reason != nil {
		return *reason
	}
	return ""
}

// checkRollback updates rollbackReason and reports whether it is set. Only followLeadership calls it.
func (m *member) checkRollback() bool {
	p := m.findLostPosition()
	if p == nil {
		m.rolledBack.Store(nil)
		return false
	}
	img := m.machine.image.Load()
	reason := fmt.Sprintf("the quorum's disks were rolled back: broker %d has metadata offset %d of controller epoch %d, which this quorum lacks (it is at offset %d, epoch %d)",
		p.GetBrokerId(), p.GetApplied().GetNextMetadataOffset()-1, p.GetApplied().GetControllerEpoch(), img.AppliedOffset(), img.ControllerEpoch())
	if m.rolledBack.Swap(&reason) == nil {
		m.logger.Error("committed metadata is missing; this node will not act as the controller", "reason", reason,
			"fix", "run `skiff quorum recover --dry-run`; but if no disk was restored, stop that broker or add its certificate to tls.denied.peers")
	}
	return true
}

// findLostPosition returns a report that proves a rollback, or nil.
func (m *member) findLostPosition() *quorumv1.BrokerPosition {
	if m.raft.State() != raft.Leader {
		return nil
	}
	reports := m.node.positions.newerThan(rollbackTTL)
	lacks := func(p *quorumv1.BrokerPosition) bool { return m.lacksPosition(m.ctx, p) }
	if !slices.ContainsFunc(reports, lacks) {
		return nil
	}
	// This node may be deposed, or slower than the follower that serves the broker. A barrier excludes both: afterwards
	// the image has everything that was committed before the reports arrived.
	if m.rolledBack.Load() == nil && m.raftBarrier() != nil || m.machine.err() != nil {
		return nil
	}
	if i := slices.IndexFunc(reports, lacks); i >= 0 {
		return reports[i]
	}
	return nil
}

// raftBarrier commits and applies an entry that uses no metadata offset. It retries while this node leads, because
// a slow disk, a long log or a leadership transfer that fails must not disable the check.
func (m *member) raftBarrier() error {
	for term := m.raft.CurrentTerm(); ; {
		ctx, cancel := context.WithTimeout(m.ctx, rollbackBarrierTimeout)
		err := awaitFuture(ctx, m.raft.Barrier(rollbackBarrierTimeout))
		cancel()
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(err, raft.ErrEnqueueTimeout)
		transferring := errors.Is(err, raft.ErrLeadershipTransferInProgress)
		if transferring {
			m.exitIfTransferStuck()
		}
		if err == nil || !timedOut && !transferring || !m.leadsIn(term) {
			return err
		}
		select {
		case <-time.After(rollbackBarrierPause):
		case <-m.ctx.Done():
			return m.ctx.Err()
		}
	}
}

// rollbackExpiry returns a channel that fires when the evidence must be checked again, or nil if there is none.
func (m *member) rollbackExpiry() <-chan time.Time {
	if m.rolledBack.Load() == nil {
		return nil
	}
	return time.After(time.Second)
}

// recheckRollback stops or starts the controller if the evidence has changed.
func (m *member) recheckRollback() {
	if before := m.rolledBack.Load() != nil; m.checkRollback() != before {
		m.hintLeadership()
	}
}
