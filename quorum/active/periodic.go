package active

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// periodicTask is a request that the clock makes, again and again. It is decided like any other request.
type periodicTask struct {
	kind  string
	every time.Duration
	// runAtClaim asks for a run at the first tick of a claim.
	runAtClaim bool
	// continueAfter is how long a run that left something to do waits for the next one; 0 is until the next tick.
	continueAfter time.Duration
	decide        func(*fsm.Image, *controller.Env) untypedDecision
	// at is when it is due next; running is set while the last one is on its way.
	at      time.Time
	running bool
}

// balancePause keeps the leaders that are moved for balance to so many a second as one run moves, which clients can follow.
const balancePause = time.Second

// newPeriodicTasks are the Core's: sessions at every tick, elections at Kafka's intervals.
func newPeriodicTasks(cfg Config) []*periodicTask {
	return []*periodicTask{
		{kind: "ExpireSessions", every: cfg.tick(), decide: withoutRequest(controller.ExpireSessions)},
		{kind: "BalanceLeaders", every: cfg.BalanceInterval, continueAfter: balancePause, decide: withoutRequest(controller.BalanceLeaders)},
		// The last controller may have stopped half-way through a fencing that takes several entries.
		{kind: "ElectLeaderless", every: cfg.ElectInterval, runAtClaim: true, decide: withoutRequest(controller.ElectLeaderless)},
		{kind: "RemoveExpiredTokens", every: cfg.TokenCheckInterval, decide: withoutRequest(controller.RemoveExpiredTokens)},
	}
}

// withoutRequest takes the type off a decision that needs no request.
func withoutRequest[Resp any](decide func(*fsm.Image, *controller.Env) controller.Decision[Resp]) func(*fsm.Image, *controller.Env) untypedDecision {
	return func(img *fsm.Image, env *controller.Env) untypedDecision { return untyped(decide(img, env)) }
}

// startTasks begins with a full session for every unfenced broker: what the last controller heard is not known here.
func (c *Core) startTasks(now time.Time, img *fsm.Image) {
	c.liveness.Reset(img, now)
	c.recovery.begin(img.ClaimOffset(), now)
	c.mutations.Reset()
	c.unclean = uncleanElections{}
	c.watch.Claimed(img, now)
	c.nextTick = now.Add(c.cfg.tick())
	for _, r := range c.tasks {
		r.at, r.running = now.Add(r.every), false
		if r.runAtClaim {
			r.at = now
		}
	}
	if reg := c.registration(); reg != nil {
		register := func(img *fsm.Image, env *controller.Env) untypedDecision {
			return untyped(controller.RegisterController(img, env, reg))
		}
		c.submitInternal("RegisterController", register, nil)
	}
}

// registration describes this node, nil if there is nothing to record.
func (c *Core) registration() *metadatav1.ControllerRegistered {
	if c.cfg.Registration == nil {
		return nil
	}
	return c.cfg.Registration()
}

// onTick does what the clock asks for. While the claim is renewed it is put into the queue: one renewal may follow the
// other for as long as barriers or refusals are asked for.
func (c *Core) onTick(now time.Time) {
	if !c.active() || now.Before(c.nextTick) {
		return
	}
	c.extendSessionsAfterStall(now)
	c.unclean.due = true
	c.nextTick = now.Add(c.cfg.tick())
	for _, r := range c.tasks {
		if r.running || now.Before(r.at) {
			continue
		}
		r.running, r.at = true, now.Add(r.every)
		c.submitInternal(r.kind, r.decide, func(out Outcome) {
			r.running = false
			if more, ok := out.Reply.(bool); ok && more {
				r.at = now.Add(r.continueAfter)
			}
		})
	}
}

// extendSessionsAfterStall gives every broker a full session when this process itself did not run for a while: their heartbeats
// may be waiting in our sockets.
func (c *Core) extendSessionsAfterStall(now time.Time) {
	if stalled := now.Sub(c.nextTick); stalled > c.stallMax {
		c.log(hclog.Warn, "this process stalled; every broker gets a full session", "stalled", stalled)
		c.liveness.Grant(now)
	}
}

// onContacts notes the heartbeats. The time of each is that of its arrival, however long it waited here.
func (c *Core) onContacts(contacts []Contact) {
	for _, n := range contacts {
		c.liveness.Touch(n.BrokerID, n.BrokerEpoch, n.MetadataOffset, n.At)
	}
}

// submitInternal puts a request of the Core's own before all others.
func (c *Core) submitInternal(kind string, decide func(*fsm.Image, *controller.Env) untypedDecision, done func(Outcome)) {
	op := &Op{
		kind:     kind,
		cause:    &metadatav1.Cause{Principal: "controller", RequestKind: kind},
		decide:   decide,
		internal: true,
		callback: done,
		done:     make(chan Outcome, 1),
	}
	c.queue = slices.Insert(c.queue, 0, op)
}
