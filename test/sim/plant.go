package main

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
)

// Plant is a deliberate bug in the simulated system. It proves that the checker can find such a bug.
type Plant string

// The faults.
const (
	// NoFault plants no bug.
	NoFault Plant = ""
	// SkipClaim, SkipFirst, SkipLineage and SkipEpoch each disable one check of the guard on every node.
	SkipClaim   Plant = "claim-offset"
	SkipFirst   Plant = "first-offset"
	SkipLineage Plant = "lineage"
	SkipEpoch   Plant = "controller-epoch"
	// StaleClaim lets a decision of an old claim take effect after a newer claim.
	StaleClaim Plant = "stale-claim"
	// HighTooEarly makes a leader assume that a follower has the records that it has only requested.
	HighTooEarly Plant = "high-watermark-early"
	// WidenAlone and ShrinkAlone let a leader change the ISR without the controller.
	WidenAlone  Plant = "isr-widened-alone"
	ShrinkAlone Plant = "isr-shrunk-alone"
	// AnswerEarly responds to a request before its records are committed.
	AnswerEarly Plant = "answer-before-commit"
	// AckEarly acknowledges a record when the leader has appended it.
	AckEarly Plant = "ack-before-replication"
	// ForgetEpochs lets followers omit their last leader epoch from a fetch, so diverged logs are not detected.
	ForgetEpochs Plant = "no-truncation"
	// FollowerReadsAhead lets consumers read a follower's log up to its end.
	FollowerReadsAhead Plant = "follower-shows-uncommitted"
	// Unclean lets any replica lead when no ISR member can.
	Unclean Plant = "unclean-election"
	// NeverExpire multiplies the session timeout by ten.
	NeverExpire Plant = "sessions-too-long"
	// EndMovesEarly finishes a reassignment as soon as one added replica is in sync.
	EndMovesEarly Plant = "move-ends-early"
	// ForgetMoves accepts a reassignment and does not start it.
	ForgetMoves Plant = "move-not-done"
	// KeepRemoved lets brokers keep serving replicas that are no longer assigned to them.
	KeepRemoved Plant = "removed-replica-stays"
	// TuneWrong stores a different config value than requested.
	TuneWrong Plant = "config-of-another-value"
	// SkipConfigs hides config changes from brokers.
	SkipConfigs Plant = "configs-not-heard"
	// IgnoreMinISR makes leaders use min.insync.replicas=1.
	IgnoreMinISR Plant = "min-isr-ignored"
	// StaleRefusals skips the leadership check for responses that write no records.
	StaleRefusals Plant = "refusal-of-a-deposed-controller"
	// HideOutages stops brokers from reporting failed directories.
	HideOutages Plant = "directory-not-reported"
	// StayInFailed leaves the partitions of a failed directory as they are.
	StayInFailed Plant = "directory-partitions-stay"
	// LoseAnother also reports a healthy directory as failed.
	LoseAnother Plant = "healthy-directory-lost"
	// MisplaceReplicas reports the wrong directory for a replica.
	MisplaceReplicas Plant = "replica-misplaced"
	// IgnoreLongerLogs reports the logs of out-of-sync replicas as empty, so unclean recovery passes them over.
	IgnoreLongerLogs Plant = "longer-log-ignored"
	// DropTails makes a follower save the records that it cuts off somewhere else than on its disk.
	DropTails Plant = "tail-not-kept"
	// SkipFlush makes brokers ignore flush.messages=1.
	SkipFlush Plant = "flush-ignored"
	// TrustSnapshot reports all logs as empty after a restore, except on the leader in the snapshot.
	TrustSnapshot Plant = "snapshot-leader-trusted"
)

// Plants lists the faults that the default options can reveal. The last four above need power failures or a restore.
var Plants = []Plant{
	SkipClaim, SkipFirst, SkipLineage, SkipEpoch, StaleClaim, HighTooEarly, WidenAlone, ShrinkAlone, AnswerEarly, AckEarly,
	ForgetEpochs, Unclean, NeverExpire, EndMovesEarly, ForgetMoves,
	KeepRemoved, TuneWrong, SkipConfigs, IgnoreMinISR, StaleRefusals,
	HideOutages, StayInFailed, LoseAnother, MisplaceReplicas, FollowerReadsAhead,
}

// fold calls fsm.Apply with the planted bug.
func (p Plant) fold(img *fsm.Image, e *logEntry) fsm.Result {
	entry := fsm.Entry{Envelope: e.env, ControllerEpoch: img.EpochBase() + int64(e.term)}
	res := fsm.Apply(img, entry)
	for range 4 { // the guard reports only the first mismatch, so repeat
		if res.Outcome != fsm.Dropped || !p.leavesOut(res.Mismatch.Check) {
			break
		}
		entry = p.disguise(img, entry, res.Mismatch.Check)
		res = fsm.Apply(img, entry)
	}
	return res
}

// blindFor lists the guard checks that each bug disables.
var blindFor = map[Plant][]string{
	SkipClaim:   {"claim_offset"},
	SkipFirst:   {"first_metadata_offset"},
	SkipLineage: {"lineage"},
	SkipEpoch:   {"controller_epoch", "controller_epoch of the claim"},
}

// leavesOut reports whether the bug disables a check of the guard.
func (p Plant) leavesOut(check string) bool {
	return p == StaleClaim && check != "lineage" || slices.Contains(blindFor[p], check)
}

// disguise changes an entry so that it passes the check.
func (p Plant) disguise(img *fsm.Image, e fsm.Entry, check string) fsm.Entry {
	if img.ClaimOffset() < 0 {
		return e
	}
	env := cloneEnvelope(e.Envelope)
	switch check {
	case "claim_offset":
		env.ClaimOffset = proto.Int64(img.ClaimOffset())
	case "first_metadata_offset":
		env.FirstMetadataOffset = proto.Int64(img.NextOffset())
	case "lineage":
		env.Lineage = img.Lineage().ID.Proto()
	default:
		env.ControllerEpoch = proto.Int64(img.ControllerEpoch())
		e.ControllerEpoch = img.ControllerEpoch()
	}
	e.Envelope = env
	return e
}

// follow calls fsm.Follow with the planted bug: a broker checks the lineage too.
func (p Plant) follow(img *fsm.Image, e fsm.Entry) fsm.Result {
	res := fsm.Follow(img, e)
	if res.Outcome == fsm.Dropped && p.leavesOut(res.Mismatch.Check) && res.Mismatch.Check == "lineage" {
		res = fsm.Follow(img, p.disguise(img, e, "lineage"))
	}
	return res
}

// early reports a proposal as applied before Raft has received it.
func (p Plant) early(n *node, e active.Propose) {
	if p != AnswerEarly || e.Claim {
		return
	}
	env, err := fsm.DecodeEnvelope(e.Entry)
	if err != nil {
		return
	}
	n.s.agenda.after(0, &n.proc, func() {
		res := fsm.Apply(n.img, fsm.Entry{Envelope: env, ControllerEpoch: n.img.ControllerEpoch()})
		if res.Outcome == fsm.Applied {
			n.step(active.ProposalAnswered{ID: e.ID, Answer: active.Answer{Result: res}})
		}
	})
}

// overreport reports a follower as fully caught up.
func (p Plant) overreport(h *hosted, f *parkedFetch, item fetchItem) {
	if p != HighTooEarly {
		return
	}
	if st := h.solo.State(); st.Leader {
		sent := item.sent
		sent.Offset, sent.LastFetchedEpoch = st.End, -1
		h.solo.Read(sent, f.from, f.epoch, true)
	}
}

// alone commits an ISR proposal without the controller, and reports whether it did.
func (p Plant) alone(h *hosted, w *replica.ISRProposal, grows bool) bool {
	if !(p == WidenAlone && grows) && !(p == ShrinkAlone && !grows) {
		return false
	}
	item := w.Item(h.id, h.b.id, h.b.life.Epoch)
	r := &controllerv1.AlterPartitionResult{LeaderEpoch: item.GetLeaderEpoch(), PartitionEpoch: item.GetPartitionEpoch() + 1}
	for _, m := range item.GetNewIsr() {
		r.Isr = append(r.Isr, m.GetBrokerId())
	}
	slices.Sort(r.Isr)
	h.solo.ProposalAccepted(w, r)
	return true
}

// ackEarly acknowledges an append at once.
func (p Plant) ackEarly(w *write) {
	if p == AckEarly {
		w.finish(nil)
	}
}

// forget takes the leader epoch out of a follower's fetch.
func (p Plant) forget(f *replica.FetchPartition) {
	if p == ForgetEpochs {
		f.LastFetchedEpoch = -1
	}
}

// inventory returns what a broker reports about the log of a leaderless partition.
func (p Plant) inventory(h *hosted, part fsm.Partition) *controllerv1.ReplicaInventory {
	r := h.solo.Inventory()
	old, _ := h.b.s.check.backup.Partition(h.id)
	if p == IgnoreLongerLogs && !slices.Contains(slices.Concat(part.ELR, part.LastKnownELR), h.b.id) ||
		p == TrustSnapshot && part.AwaitingInventory && old.Leader != h.b.id {
		r.LastLeaderEpoch, r.LogStartOffset, r.LogEndOffset, r.EarlierEpochs = -1, 0, 0, nil
	}
	return r
}

// tailDisk returns the disk on which a replica keeps the records that it cuts off.
func (p Plant) tailDisk(d *disk) *disk {
	if p == DropTails {
		return newDisk()
	}
	return d
}

// unclean returns the value of unclean.leader.election.enable.
func (p Plant) unclean() string {
	if p == Unclean {
		return "true"
	}
	return "false"
}

// session returns the session timeout that the controller uses.
func (p Plant) session(d time.Duration) time.Duration {
	if p == NeverExpire {
		return 10 * d
	}
	return d
}
