package active

import (
	"slices"
	"time"
)

// A response that writes nothing, such as TOPIC_ALREADY_EXISTS, is correct only if this node was still the leader when
// it decided. A controller that was paused may have been replaced long ago. There are three proofs, cheapest first:
//
//  1. An entry of this claim that was proposed after the decision is applied. Under load this costs nothing.
//  2. A majority accepts a heartbeat that was sent after the decision (ReadIndex, Raft thesis 6.4)
//     (docs/internals/design/metadata.md#readindex).
//  3. The claim is renewed, which appends an entry. This is the fallback when the heartbeats time out.
//
// A lease is not a proof, because the process can be paused between checking the lease and responding.

// verification is a round of heartbeats in flight. It covers only the decisions that were held when it started.
type verification struct {
	id        uint64
	decisions int
	bytes     int
}

// proveLeadership starts a proof for the held decisions and the barriers. The caller has checked that nothing is staged
// or in flight, so the tip equals the applied image.
func (c *Core) proveLeadership(now time.Time) {
	h := &c.tip.held
	switch {
	case len(c.barriers) > 0 || c.cfg.VerifyLeader == nil || h.verifyFailed:
		c.renewClaim(now)
	case h.verifying == nil:
		c.nextID++
		h.verifying = &verification{id: c.nextID, decisions: len(h.decisions), bytes: h.bytes}
		// The term comes from the claim's entry, because a LeadershipHint may be wrong.
		c.emit(VerifyLeader{ID: c.nextID, Term: uint64(c.tip.epoch - c.tip.image.EpochBase())})
	}
}

// onLeaderVerified responds to the decisions that the verification covers.
//
// Later decisions need another round. This one may have been accepted before they were made, and a new leader may have
// been elected in between.
func (c *Core) onLeaderVerified(ev LeaderVerified) {
	if c.phase != Open {
		return
	}
	h := &c.tip.held
	v := h.verifying
	if v == nil || v.id != ev.ID {
		return // the decisions now wait for an entry that was proposed in the meantime
	}
	h.verifying = nil
	if ev.Err != nil {
		h.verifyFailed = true
		return
	}
	for _, d := range h.decisions[:v.decisions] {
		c.respond(d)
	}
	h.decisions = slices.Delete(h.decisions, 0, v.decisions)
	h.bytes -= v.bytes
}
