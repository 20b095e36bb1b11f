package quorum

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// Raft cannot notice that all its disks were rolled back together, for example to last night's machine images. Only the
// brokers can: they have committed records that the leader lacks. A controller would reuse those offsets, epochs and
// producer ids. So the leader does not act as the controller while a broker reports such a position.
const (
	// rollbackTTL is how long a report counts. Brokers repeat theirs every second, so only a false one expires.
	rollbackTTL = 10 * time.Second
	// rollbackBarrierTimeout limits the wait for Raft. After a timeout, the next report repeats the check.
	rollbackBarrierTimeout = 2 * time.Second
)

// lacksPosition reports whether a broker has applied records of img's lineage that img does not contain.
func lacksPosition(img *fsm.Image, p *quorumv1.BrokerPosition) bool {
	return proto.Equal(p.GetLineage(), img.Lineage().ID.Proto()) &&
		recovery.PositionOf(img).Lacks(recovery.PositionFromProto(p.GetApplied()), img.ClaimOffset())
}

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
		m.logger.Error("committed metadata is missing; this node will not act as the controller", "reason", reason, "fix", "run `skiff quorum recover --dry-run`")
	}
	return true
}

// findLostPosition returns a report that proves a rollback, or nil.
func (m *member) findLostPosition() *quorumv1.BrokerPosition {
	if m.raft.State() != raft.Leader {
		return nil
	}
	reports := m.node.positions.newerThan(rollbackTTL)
	lacks := func(p *quorumv1.BrokerPosition) bool { return lacksPosition(m.machine.image.Load(), p) }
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

// raftBarrier commits and applies an entry that uses no metadata offset.
func (m *member) raftBarrier() error {
	ctx, cancel := context.WithTimeout(m.ctx, rollbackBarrierTimeout)
	defer cancel()
	return awaitFuture(ctx, m.raft.Barrier(rollbackBarrierTimeout))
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
