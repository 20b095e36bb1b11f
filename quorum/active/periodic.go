package active

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// periodicTask is an internal request that runs on a timer, like a task of Kafka's PeriodicTaskControlManager. A task
// limits the work of one run and replies true if work remains, so that it cannot starve other requests.
type periodicTask struct {
	kind  string
	every time.Duration
	// runAtClaim makes the task run at the first tick of a claim.
	runAtClaim bool
	// continueAfter is the delay after a run that left work undone. With 0 the task continues at the next tick.
	continueAfter time.Duration
	decide        func(*fsm.Image, *controller.Env) untypedDecision
	// at is the time of the next run. running is set until the current run completes.
	at      time.Time
	running bool
}

// balancePause spaces out runs of preferred leader elections, so that clients can keep up with the leader changes.
const balancePause = time.Second

// unwritableInterval is how often the controller looks for ISR members that cannot write.
const unwritableInterval = time.Second

func newPeriodicTasks(cfg Config) []*periodicTask {
	return []*periodicTask{
		{kind: "ExpireSessions", every: cfg.tick(), decide: withoutRequest(controller.ExpireSessions)},
		{kind: "BalanceLeaders", every: cfg.BalanceInterval, continueAfter: balancePause, decide: withoutRequest(controller.BalanceLeaders)},
		// The last controller may have stopped half-way through a fencing that takes several entries.
		{kind: "ElectLeaderless", every: cfg.ElectInterval, runAtClaim: true, decide: withoutRequest(controller.ElectLeaderless)},
		{kind: "RemoveUnwritable", every: unwritableInterval, decide: withoutRequest(controller.RemoveUnwritable)},
		{kind: "RemoveExpiredTokens", every: cfg.TokenCheckInterval, decide: withoutRequest(controller.RemoveExpiredTokens)},
	}
}

// withoutRequest adapts a decision function that has no request parameter.
func withoutRequest[Resp any](decide func(*fsm.Image, *controller.Env) controller.Decision[Resp]) func(*fsm.Image, *controller.Env) untypedDecision {
	return func(img *fsm.Image, env *controller.Env) untypedDecision { return untyped(decide(img, env)) }
}

// startTasks resets the soft state and the timers for a new claim. Every unfenced broker gets a full session timeout,
// because this node does not know when the previous controller last received a heartbeat from it.
func (c *Core) startTasks(now time.Time, img *fsm.Image) {
	c.liveness.Reset(img, now)
	c.recovery.begin(img.ClaimOffset(), now)
	c.mutations.Reset()
	c.usage.Reset()
	c.unclean = uncleanElections{}
	c.balance = balancing{state: &controller.Balancer{}}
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

// registration returns this node's registration, or nil if there is nothing to record.
func (c *Core) registration() *metadatav1.ControllerRegistered {
	if c.cfg.Registration == nil {
		return nil
	}
	return c.cfg.Registration()
}

// onTick queues the tasks that are due. It does so during a renewal too, because renewals can follow each other without
// a gap and must not delay fencing.
func (c *Core) onTick(now time.Time) {
	if !c.active() || now.Before(c.nextTick) {
		return
	}
	c.extendSessionsAfterStall(now)
	c.unclean.due = true
	c.nextTick = now.Add(c.cfg.tick())
	c.maybeBeginBalanceRound() // first, so that the tasks below get ahead of it in the queue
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

// extendSessionsAfterStall gives every broker a full session timeout if this process was paused. The brokers'
// heartbeats may still be in the socket buffers, and fencing all brokers would take every partition offline.
func (c *Core) extendSessionsAfterStall(now time.Time) {
	if stalled := now.Sub(c.nextTick); stalled > c.stallMax {
		c.log(hclog.Warn, "controller process stalled, extending all broker sessions", "duration", stalled)
		c.liveness.Grant(now)
	}
}

// onContacts records heartbeats with their arrival times, so that a busy loop does not shorten or extend sessions.
func (c *Core) onContacts(contacts []Contact) {
	for _, n := range contacts {
		c.liveness.Touch(n.BrokerID, n.BrokerEpoch, n.MetadataOffset, n.At)
		c.liveness.NoteTimeout(n.BrokerID, n.BrokerEpoch, n.Timeout)
	}
}

// submitInternal puts an internal request at the front of the queue, so that client requests cannot delay fencing.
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
