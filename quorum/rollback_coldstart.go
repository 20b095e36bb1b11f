package quorum

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// coldStartWait limits how long the first leader after a restart of the quorum waits for the brokers. A running broker
// reconnects and reports about once a second.
const coldStartWait = 3 * time.Second

// isColdStart reports whether the quorum may have had no active controller since this process started. It has had one if
// the process is registered, or if the last leader that it heard from has claimed. Registering alone can take seconds.
func (r *rollback) isColdStart() bool {
	img := r.machine.image.Load()
	if self, ok := img.Controller(r.self.NodeID); ok && self.IncarnationID == r.incarnation {
		return false
	}
	if term := r.raft.network.Heard().Term; img.ClaimOffset() >= 0 && term == uint64(img.ControllerEpoch()-img.EpochBase()) {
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
			r.logger.Warn("brokers did not report after the restart of the quorum; continuing without them", "brokers", missing, "duration", coldStartWait)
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
