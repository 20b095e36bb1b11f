package active

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Winning a Raft election is not enough to start deciding. The new leader may not have applied its predecessor's last
// entries yet, and hashicorp/raft reports leadership through a channel that can lag or skip values. So the leader first
// appends a ControllerClaimed record. When that entry is applied, every earlier entry is too, and the resulting image
// is a safe base for decisions.
//
// Every later entry names the offset of its claim, and the guard (I2) drops entries of any other claim. Checking only
// the Raft term would not be enough: a proposal can time out, wait in Raft's queue, and be appended in the
// same term after the controller has started over.

// claimAttempt is a claim that is proposed but not yet applied.
type claimAttempt struct {
	id    uint64
	nonce fsm.UUID
	// renews is the tip of the claim that is being renewed, or nil for a new claim. It has no staged or in-flight
	// batches.
	renews *tip
	// barriers holds the linearizable reads that arrived before the claim was proposed. They complete when it is
	// applied.
	barriers []*Op
}

// continues reports whether a claim at claimOffset directly follows the tip that it renews. If so, no other controller
// wrote in between, and the soft state is still valid.
//
// Without this distinction, each renewal would restart all broker sessions. Frequent linearizable reads could then keep
// a dead broker from ever expiring.
func (a *claimAttempt) continues(claimOffset int64) bool {
	return a.renews != nil && claimOffset == a.renews.image.NextOffset()
}

// onLeadershipHint starts or ends a claim. Two "leading" hints with different terms mean that the node lost leadership
// and won it again in between, so the old claim ends.
func (c *Core) onLeadershipHint(now time.Time, h LeadershipHint) {
	if c.leading && (!h.Leading || h.Term != c.term) {
		c.endClaim(now, "leadership was lost")
		c.failures = 0
	}
	c.leading, c.term = h.Leading, h.Term
	switch {
	case c.leading && c.phase == Idle:
		c.claimAt = now
	case !c.leading:
		c.refuseQueued("this node is not the active controller")
	}
}

// beginClaim proposes an entry that contains only a ControllerClaimed record.
func (c *Core) beginClaim(now time.Time) {
	img := c.cfg.Image()
	if img == nil { // not initialised, or not yet restored
		c.retryClaim(now, "this node has no image")
		return
	}
	c.proposeClaim(now, img, nil)
}

// renewClaim repeats the open claim, so that barriers and held responses have an entry to wait for.
func (c *Core) renewClaim(now time.Time) {
	t := c.tip
	c.tip = nil
	c.proposeClaim(now, t.image, t)
}

func (c *Core) proposeClaim(now time.Time, img *fsm.Image, renews *tip) {
	nonce := c.nonce()
	entry, err := encodeAtLevel(c.claimEnvelope(now, img, nonce), img.Level())
	if err != nil {
		c.retryClaim(now, fmt.Sprintf("encode the claim: %v", err))
		return
	}
	c.nextID++
	c.claim = &claimAttempt{id: c.nextID, nonce: nonce, renews: renews, barriers: c.barriers}
	c.barriers = nil
	c.phase = Claiming
	c.emit(Propose{ID: c.claim.id, Claim: true, Entry: entry, Timeout: c.cfg.ProposeTimeout})
}

// encodeAtLevel encodes an envelope that every build of the given level can decode.
func encodeAtLevel(env *metadatav1.Envelope, level int32) ([]byte, error) {
	if err := fsm.CheckLevel(env, level); err != nil {
		return nil, err
	}
	return fsm.EncodeEnvelope(env)
}

// claimEnvelope builds the entry of a claim. It has no offsets and no epoch, because the node cannot know where in the
// log, or in which term, Raft will append it.
func (c *Core) claimEnvelope(now time.Time, img *fsm.Image, nonce fsm.UUID) *metadatav1.Envelope {
	return &metadatav1.Envelope{
		Format:    fsm.EnvelopeFormat,
		ClusterId: img.ClusterID(),
		Lineage:   img.Lineage().ID.Proto(),
		Batches: []*metadatav1.Batch{{
			TimeMs:    max(now.UnixMilli(), img.LastBatchTimeMs()),
			RequestId: nonce.Bytes(),
			Cause:     &metadatav1.Cause{Principal: "controller", RequestKind: "Claim"},
			Reason:    &metadatav1.Reason{Code: "leadership_won", Text: fmt.Sprintf("node %d leads the quorum", c.cfg.NodeID)},
			Records: []*metadatav1.Record{{Kind: &metadatav1.Record_ControllerClaimed{
				ControllerClaimed: &metadatav1.ControllerClaimed{
					NodeId:        c.cfg.NodeID,
					DirectoryId:   c.cfg.DirectoryID.Bytes(),
					IncarnationId: c.cfg.IncarnationID.Bytes(),
					Nonce:         nonce.Bytes(),
				},
			}}},
		}},
	}
}

// nonce returns 16 random bytes that distinguish this claim from earlier attempts of the same process.
func (c *Core) nonce() fsm.UUID {
	rnd := c.cfg.Env().Rand
	var u fsm.UUID
	binary.BigEndian.PutUint64(u[:8], rnd.Uint64())
	binary.BigEndian.PutUint64(u[8:], rnd.Uint64())
	return u
}

// onClaimResult opens the claim if it was applied, and schedules a retry otherwise.
func (c *Core) onClaimResult(now time.Time, ev ClaimAnswered) {
	if c.phase != Claiming || c.claim.id != ev.ID {
		return // the result of an abandoned attempt
	}
	res := ev.Answer.Result
	switch {
	case ev.Answer.Err != nil:
		c.retryClaim(now, ev.Answer.Err.Error())
	case res.Outcome == fsm.Dropped:
		c.retryClaim(now, "the claim was dropped: "+mismatch(res.Mismatch))
	case res.Outcome == fsm.Broken:
		c.retryClaim(now, "the claim cannot be applied: "+errorText(res.Err))
		c.emit(Halt{Err: brokenError(res.Err)})
	default:
		c.openClaim(now, res.Image)
	}
}

// openClaim starts deciding on img, the image right after the claim.
func (c *Core) openClaim(now time.Time, img *fsm.Image) {
	claim, ok := img.Claim()
	if !ok || claim.Nonce != c.claim.nonce {
		c.retryClaim(now, "the result belongs to a different claim")
		return
	}
	attempt := c.claim
	c.claim, c.phase = nil, Open
	c.tip = &tip{epoch: img.ControllerEpoch(), claimOffset: img.ClaimOffset(), image: img}
	for _, op := range attempt.barriers {
		c.complete(op, Outcome{Image: img, MetadataOffset: img.AppliedOffset()})
	}
	if attempt.continues(img.ClaimOffset()) {
		c.counts.Renewals++
		for _, d := range attempt.renews.held.drain() {
			c.respond(d)
		}
		return
	}
	c.abortRenewal(attempt, "another node became the active controller")
	c.counts.Claims++
	c.log(hclog.Info, "became the active controller",
		"controller_epoch", c.tip.epoch, "metadata_offset", img.AppliedOffset())
	c.startTasks(now, img)
}

// abortRenewal drops the state that a successful renewal would have kept: the retry cache and the held decisions.
func (c *Core) abortRenewal(attempt *claimAttempt, why string) {
	c.retries.clear()
	if attempt.renews == nil {
		return
	}
	for _, d := range attempt.renews.held.drain() {
		c.abandon(d, why)
	}
}

// retryClaim abandons the claim in flight and schedules the next attempt.
func (c *Core) retryClaim(now time.Time, why string) {
	if c.claim != nil {
		c.failClaim("this node could not confirm its leadership")
	}
	c.claim, c.phase = nil, Idle
	c.scheduleClaim(now)
	c.log(hclog.Warn, "failed to become the active controller", "reason", why, "retry_in", c.claimAt.Sub(now))
}

// failClaim fails the requests that wait for the claim in flight.
func (c *Core) failClaim(why string) {
	for _, op := range c.claim.barriers {
		c.complete(op, Outcome{Err: notDone(op.kind, why)})
	}
	c.abortRenewal(c.claim, why)
}

// scheduleClaim sets the time of the next claim. The first attempt is immediate; later ones back off exponentially.
//
// The delays are 0, 20 ms, 40 ms and so on, up to 1 s. Opening a claim does not reset them, but an applied entry does.
// Otherwise a node that can claim but not write would fill the log with claims.
func (c *Core) scheduleClaim(now time.Time) {
	pause := time.Duration(0)
	if c.failures > 0 {
		pause = min(claimBackoffMin<<min(c.failures-1, 16), claimBackoffMax)
	}
	c.failures++
	c.claimAt = now.Add(pause)
}

// endClaim stops deciding and discards the tip. Proposed entries are tracked until their outcome is known. Decisions
// that were not proposed fail, and their callers can retry.
//
// Nothing has to be rolled back, because images are immutable. Kafka's QuorumController reverts its timeline data
// structures at this point.
func (c *Core) endClaim(now time.Time, why string) {
	switch c.phase {
	case Idle:
		return
	case Claiming:
		c.retryClaim(now, why)
		return
	case Open:
	}
	t := c.tip
	c.tip, c.phase = nil, Idle
	c.retries.clear()
	c.log(hclog.Warn, "stopped being the active controller",
		"reason", why, "controller_epoch", t.epoch, "in_flight", len(t.inFlight))
	c.discardTip(t)
	c.scheduleClaim(now)
}

// discardTip fails the decisions that were not proposed and marks the proposed entries as in doubt.
func (c *Core) discardTip(t *tip) {
	const why = "the controller stepped down before it proposed the change"
	for _, s := range t.staged {
		if s.last {
			c.abandon(s.owner, why)
		}
		for _, d := range s.waiters {
			c.abandon(d, why)
		}
	}
	for _, d := range t.held.drain() {
		c.abandon(d, why)
	}
	for _, f := range t.inFlight {
		c.markInDoubt(f)
	}
}

// abandon fails a decision that will never be fully proposed. A large decision spans several entries; if one of them
// has already gone to Raft, the outcome is unknown.
func (c *Core) abandon(d *decided, why string) {
	for _, op := range d.ops {
		if d.begun || d.unknown > 0 {
			c.complete(op,
				Outcome{Err: unknownOutcome(op.kind, "the controller stepped down after it proposed a part of the change")})
		} else {
			c.complete(op, Outcome{Err: notDone(op.kind, why)})
		}
	}
	d.ops = nil
}

// markInDoubt tracks an entry of the claim that has just ended. The next leader may still commit it, so its writers
// keep waiting. Requests that wrote nothing fail at once, because they are safe to retry.
func (c *Core) markInDoubt(f *proposal) {
	var kept []*decided
	for _, d := range f.waiters {
		if d.writes {
			kept = append(kept, d)
			continue
		}
		c.abandon(d, "the controller stepped down")
	}
	f.waiters = kept
	for _, op := range f.barriers {
		c.complete(op, Outcome{Err: notDone(op.kind, "the controller stepped down")})
	}
	f.barriers = nil
	c.inDoubt = append(c.inDoubt, f)
}

// onObserved uses an entry applied on this node to resolve proposals in doubt and to notice another node's claim.
//
// For example, an entry of the claim at offset 100 times out. What this node applies next decides the response:
//
//	the entry, which takes effect     the normal response
//	the entry, which is dropped       NOT_CONTROLLER: safe to retry
//	a later claim of any node         NOT_CONTROLLER: the guard will drop the entry
//	a snapshot                        OUTCOME_UNKNOWN; see onRestored
//
// Responding at the timeout would be simpler, but every such response would have to be OUTCOME_UNKNOWN.
func (c *Core) onObserved(now time.Time, o Observed) {
	if !o.Claim {
		c.observeEntry(o)
		return
	}
	if !o.Applied {
		return
	}
	const another = "another claim was applied"
	switch {
	case c.phase == Open && o.ClaimOffset > c.tip.claimOffset:
		c.endClaim(now, another)
	case c.phase == Claiming && o.Nonce != c.claim.nonce:
		c.abortRenewal(c.claim, another)
		c.claim.renews = nil // if it is applied, it counts as a new claim
	}
	// After this claim, the guard drops every entry of an earlier one. Entries that took effect were observed before
	// it, so the others never will.
	for i := len(c.inDoubt) - 1; i >= 0; i-- {
		if f := c.inDoubt[i]; f.claimOffset < o.ClaimOffset {
			c.removeInDoubt(i)
			c.resolve(f, f.applied)
		}
	}
}

// observeEntry resolves the proposal in doubt that o describes. A proposal in flight only keeps the outcome, because
// its result is still to come. That result can be a timeout, for example if the process was paused in between.
func (c *Core) observeEntry(o Observed) {
	isEntry := func(f *proposal) bool { return f.claimOffset == o.ClaimOffset && f.first == o.FirstOffset }
	if c.phase == Open {
		if i := slices.IndexFunc(c.tip.inFlight, isEntry); i >= 0 {
			c.tip.inFlight[i].applied = o.Applied
			return
		}
	}
	i := slices.IndexFunc(c.inDoubt, isEntry)
	if i < 0 {
		return
	}
	f := c.inDoubt[i]
	c.removeInDoubt(i)
	c.resolve(f, o.Applied)
}

// onRestored ends the claim. A snapshot does not show which entries took effect, so proposals in doubt stay unknown.
func (c *Core) onRestored(now time.Time) {
	c.brokersChanged = true
	c.endClaim(now, "the image was restored from a snapshot")
	for _, f := range c.inDoubt {
		c.respondUnknown(f, "the image was replaced by a snapshot")
	}
	c.inDoubt = nil
}

func (c *Core) removeInDoubt(i int) { c.inDoubt = slices.Delete(c.inDoubt, i, i+1) }

// pruneInDoubt drops the proposals whose callers have all gone.
func (c *Core) pruneInDoubt() {
	c.inDoubt = slices.DeleteFunc(c.inDoubt, func(f *proposal) bool {
		return !slices.ContainsFunc(f.owners, func(d *decided) bool { return len(d.ops) > 0 })
	})
}

// decisionEnv returns the environment of decisions made at now.
func (c *Core) decisionEnv(now time.Time) *controller.Env {
	env := *c.cfg.Env()
	env.Now = now
	env.Liveness = c.liveness
	env.Inventories = c.recovery.inventories
	env.Mutations = c.mutations
	env.Balancer = c.balance.state
	env.UsageReports = c.usage
	if c.cfg.Voters != nil {
		env.Voters = c.cfg.Voters()
	}
	return &env
}
