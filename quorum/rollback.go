package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/recovery"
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
		rollbackConfig: c, brokerAhead: make(signal, 1), brokerReported: make(signal, 1),
		entryLookups: make(chan struct{}, entryLookupsMax),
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
		p.GetBrokerId(), p.GetApplied().GetNextMetadataOffset()-1,
		p.GetApplied().GetControllerEpoch(), img.AppliedOffset(), img.ControllerEpoch())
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

// coldStartWait limits how long the first leader after a restart of the quorum waits for the brokers. A running broker
// reconnects and reports about once a second.
const coldStartWait = 3 * time.Second

// isColdStart reports whether the quorum may have had no active controller since this process started. It has had one
// if the process is registered, or if the last leader that it heard from has claimed.
// Registering alone can take seconds.
func (r *rollback) isColdStart() bool {
	img := r.machine.image.Load()
	if self, ok := img.Controller(r.self.NodeID); ok && self.IncarnationID == r.incarnation {
		return false
	}
	term := r.raft.network.Heard().Term
	if img.ClaimOffset() >= 0 && term == uint64(img.ControllerEpoch()-img.EpochBase()) {
		return false
	}
	return img.ClaimOffset() >= 0 || r.logHasClaim() // brokers receive nothing before the first claim of a lineage
}

// awaitBrokerPositions delays the leader of term until the brokers have reported their positions. The disks may have
// been rolled back while the quorum was down, and even the claim would then reuse a metadata offset
// (docs/internals/design/recovery.md#rollback).
func (r *rollback) awaitBrokerPositions(term uint64) {
	if r.raftBarrier() != nil { // until the log is applied, the image lacks the latest brokers
		return
	}
	timeout := time.After(coldStartWait)
	for r.raft.leadsIn(term) && r.isColdStart() {
		missing := awaitedBrokers(r.machine.image.Load(), r.positions.newerThan(rollbackTTL))
		if len(missing) == 0 {
			return
		}
		select {
		case <-r.brokerReported:
		case <-timeout:
			r.logger.Warn("brokers did not report after the restart of the quorum; continuing without them",
				"brokers", missing, "duration", coldStartWait)
			return
		case <-r.ctx.Done():
			return
		}
	}
}

// awaitedBrokers returns the brokers that a cold start still waits for. Fenced brokers may be gone for good, so they
// count only until any broker has reported. They must count until then, because all brokers are fenced in the backup of
// a stopped cluster.
func awaitedBrokers(img *fsm.Image, reports []*quorumv1.BrokerPosition) []int32 {
	var ids []int32
	for b := range img.Brokers() {
		reported := slices.ContainsFunc(reports, func(p *quorumv1.BrokerPosition) bool { return p.GetBrokerId() == b.ID })
		if !reported && (!b.Fenced || len(reports) == 0) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// logHasClaim reports whether the Raft log has a claim that is not applied yet, as it does after a restart. The first
// command in a log is always a claim. An unreadable entry counts as one, which is the safe answer.
func (r *rollback) logHasClaim() bool {
	for index := r.snapshotIndex() + 1; index <= r.raft.LastIndex(); index++ {
		var entry raft.Log
		if r.raft.entries.GetLog(index, &entry) != nil || entry.Type == raft.LogCommand {
			return true
		}
	}
	return false
}

// entryLookupsMax limits the concurrent calls of hasOtherEntry, because each holds a piece of the history in memory
// (I20).
const entryLookupsMax = 8

// lacksPosition reports whether a broker has applied records of this lineage that this node does not have.
//
// After a rollback, Raft uses the same terms again, so the quorum can reach the broker's position with other records.
// Those were decided at another time, so the time of the last batch is compared too. The digest would not do, because
// it also differs on a broker that has folded the right entries wrongly.
func (r *rollback) lacksPosition(ctx context.Context, p *quorumv1.BrokerPosition) bool {
	img, applied := r.machine.image.Load(), recovery.PositionFromProto(p.GetApplied())
	switch {
	case !proto.Equal(p.GetLineage(), img.Lineage().ID.Proto()):
		return false
	case recovery.PositionOf(img).Lacks(applied, img.ClaimOffset()):
		return true
	case p.GetLastBatchTimeMs() == 0:
		return false
	case applied.Next == img.NextOffset():
		return p.GetLastBatchTimeMs() != img.LastBatchTimeMs()
	}
	other, err := r.hasOtherEntry(ctx, applied, p.GetLastBatchTimeMs())
	if err != nil && ctx.Err() == nil {
		if suppressed, due := r.lookupLog.Allow("lookup"); due {
			r.logger.Warn("could not compare a broker's metadata with the history",
				"metadata_offset", applied.Next-1, "error", err, "suppressed", suppressed)
		}
	}
	return other
}

// hasDiverged implements [rpc.Deps.HasDiverged].
func (r *rollback) hasDiverged(ctx context.Context, req *controllerv1.FollowRequest) bool {
	return req.GetLastBatchTimeMs() != 0 && r.lacksPosition(ctx, &quorumv1.BrokerPosition{
		Lineage: req.GetLineage(), LastBatchTimeMs: req.GetLastBatchTimeMs(),
		Applied: &quorumv1.Position{ControllerEpoch: req.GetControllerEpoch(), NextMetadataOffset: req.GetNextMetadataOffset()},
	})
}

// hasOtherEntry reports whether this node's log differs from one that ends at end with a batch of timeMs. It returns
// false if the node no longer keeps that part of the log.
func (r *rollback) hasOtherEntry(ctx context.Context, end recovery.Position, timeMs int64) (bool, error) {
	select {
	case r.entryLookups <- struct{}{}:
		defer func() { <-r.entryLookups }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	entry, err := r.entryContaining(ctx, end.Next-1)
	if entry == nil || err != nil {
		return false, err
	}
	envelope, err := fsm.DecodeEnvelope(entry.GetEnvelope())
	if err != nil {
		return false, err
	}
	ownEnd, ownTimeMs := recovery.Position{Epoch: entry.GetControllerEpoch(), Next: entry.GetFirstMetadataOffset()}, int64(0)
	for _, batch := range envelope.GetBatches() {
		ownEnd.Next += int64(len(batch.GetRecords()))
		ownTimeMs = batch.GetTimeMs()
	}
	return ownEnd != end || ownTimeMs != timeMs, nil
}

// entryContaining returns the entry with the record at a metadata offset, from the feed or the history. It returns nil
// if neither has it.
func (r *rollback) entryContaining(ctx context.Context, offset int64) (*controllerv1.EntryApplied, error) {
	found := r.feed.Containing(offset)
	if found != nil || r.history == nil {
		return found, nil
	}
	err := r.history.Pieces(ctx, r.plan.LineageID(), offset, func(p history.Piece) error {
		entries, err := p.Entries()
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.GetFirstMetadataOffset() <= offset && offset < p.Next {
				found = e
			}
		}
		return history.ErrStop
	})
	return found, err
}
