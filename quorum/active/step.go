package active

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Phase is the state of the Core's claim.
type Phase int

// The package documentation has a diagram of the phases.
const (
	// Idle means that the node is not the leader, or is backing off after a failed claim.
	Idle Phase = iota
	// Claiming means that a claim is proposed but not yet applied.
	Claiming
	// Open means that the claim is applied and the Core decides requests.
	Open
)

// String returns the name of the phase.
func (p Phase) String() string {
	switch p {
	case Idle:
		return "idle"
	case Claiming:
		return "claiming"
	case Open:
		return "open"
	}
	return "unknown"
}

// Core is the deterministic state machine of the active controller. It is not safe for concurrent use.
type Core struct {
	cfg Config

	// leading and term come from the latest LeadershipHint.
	leading bool
	term    uint64
	phase   Phase
	// entryBytes is the maximum total size of the batches in one entry.
	entryBytes int
	// claim is the claim in flight, nil unless phase is Claiming.
	claim *claimAttempt
	// failures counts the claims that failed or ended since the last successful write. It determines the backoff.
	failures int
	// claimAt is the time of the next claim, if the node is the leader and Idle.
	claimAt time.Time
	// tip exists only while phase is Open.
	tip *tip

	// queue holds the requests that are not decided yet, in the order of their arrival.
	queue       []*Op
	queuedBytes int
	// barriers holds the pending linearizable reads. Each waits for an entry that is proposed after it arrived.
	barriers []*Op
	// inDoubt holds the proposals of ended claims whose outcome is not known yet.
	inDoubt []*proposal
	// retries matches retries with requests that were decided in the open claim.
	retries retryCache

	// liveness holds the brokers' sessions. Heartbeats are too frequent for the log, so this state is lost in a
	// failover, as in Kafka's BrokerHeartbeatManager. It changes only between decisions.
	liveness *controller.Liveness
	// watch detects dead brokers before their sessions expire. brokersChanged is set when it must read the brokers from
	// the image again. refused holds the dead brokers that are not fenced yet.
	watch          *controller.Watch
	brokersChanged bool
	refused        []controller.RefusedProbe
	// mutations tracks the use of controller_mutation_rate quotas (KIP-599). A new claim resets it.
	mutations *controller.MutationQuotas
	// usage holds the disk usage of the brokers. A new claim resets it.
	usage *controller.UsageReports
	// recovery schedules the elections after a restore.
	recovery recovery
	unclean  uncleanElections
	balance  balancing
	// tasks are checked at every tick.
	tasks    []*periodicTask
	nextTick time.Time
	// stallMax is how late a tick may come before the process counts as having stalled.
	stallMax time.Duration

	nextID  uint64
	effects []Effect
	counts  Counts
}

// Counts holds the counters of a Core since its creation.
type Counts struct {
	Claims          uint64 // claims that were opened
	Renewals        uint64 // claims repeated to prove leadership
	Entries         uint64 // proposed entries, excluding claims
	FoldFailures    uint64 // decisions that did not fold, or panicked
	MassDisconnects uint64 // disconnects that were not probed because many happened at once
	// Probes counts the completed probes by result.
	Probes [controller.NumProbeResults]uint64
	// Fencings counts the brokers that this node fenced, by reason.
	Fencings [NumFencings]uint64
	// UncleanElections counts the unclean elections that this node decided.
	UncleanElections uint64
	// BalanceMoves counts the moves that the balancer started on this node.
	BalanceMoves uint64
}

// NewCore makes a Core that is idle.
func NewCore(cfg Config) *Core {
	cfg = cfg.withDefaults()
	return &Core{
		cfg:        cfg,
		entryBytes: fsm.MaxEntryBytes - envelopeOverhead,
		liveness:   controller.NewLiveness(cfg.SessionTimeout, cfg.LongSessionTimeout),
		watch:      controller.NewWatch(), brokersChanged: true,
		recovery:  recovery{inventories: controller.NewInventories()},
		mutations: controller.NewMutationQuotas(),
		usage:     controller.NewUsageReports(),
		tasks:     newPeriodicTasks(cfg),
		balance:   balancing{state: &controller.Balancer{}},
		stallMax:  cfg.SessionTimeout / 2,
	}
}

// Step processes events in order and returns the effects, which the caller must carry out in order. Requests that
// arrive in the same step share an entry if they fit.
func (c *Core) Step(now time.Time, events ...Event) []Effect {
	c.effects = nil
	for _, ev := range events {
		c.handle(now, ev)
	}
	c.fenceRefused()
	c.electFromInventories()
	c.advance(now)
	if c.recovery.due { // advance has just stored an inventory
		c.electFromInventories()
		c.advance(now)
	}
	if c.maybeElectLongestLogs() {
		c.advance(now)
	}
	c.probe(now)
	if invariants.Enabled {
		c.assertStep()
	}
	return c.effects
}

// handle updates the state with one event.
func (c *Core) handle(now time.Time, ev Event) {
	switch ev := ev.(type) {
	case LeadershipHint:
		c.onLeadershipHint(now, ev)
	case Submitted:
		c.onSubmitted(ev.Op)
	case ClaimAnswered:
		c.onClaimResult(now, ev)
	case ProposalAnswered:
		c.onProposalResult(now, ev)
	case LeaderVerified:
		c.onLeaderVerified(ev)
	case Contacts:
		c.onContacts(ev.Contacts)
	case Disconnects:
		c.onDisconnects(ev.Disconnects)
	case BrokersChanged:
		c.brokersChanged, c.recovery.due = true, true
	case ProbeAnswered:
		c.onProbeResult(ev)
	case BalancePlanned:
		c.onBalancePlanned(ev)
	case Tick:
		c.onTick(now)
	case Observed:
		c.onObserved(now, ev)
	case Restored:
		c.onRestored(now)
	case OpDeadline:
		c.onOpDeadline(ev.Op)
	}
}

// onSubmitted queues a request, or rejects it if this node is not the leader. Requests also queue while a claim is in
// flight, because the claim usually completes sooner than the caller would retry.
func (c *Core) onSubmitted(op *Op) {
	if !c.leading {
		c.complete(op, Outcome{Err: notDone(op.kind, "this node is not the active controller")})
		return
	}
	if op.decide == nil {
		c.barriers = append(c.barriers, op)
		return
	}
	c.queue = append(c.queue, op)
	c.queuedBytes += op.size
}

// onProposalResult handles the outcome of an entry. Any outcome other than Applied ends the claim, because the tip
// already contains the entry and later decisions may depend on it.
func (c *Core) onProposalResult(now time.Time, ev ProposalAnswered) {
	if c.phase == Open {
		if i := slices.IndexFunc(c.tip.inFlight, func(f *proposal) bool { return f.id == ev.ID }); i >= 0 {
			c.completeInFlight(now, i, ev.Answer)
			return
		}
	}
	if i := slices.IndexFunc(c.inDoubt, func(f *proposal) bool { return f.id == ev.ID }); i >= 0 {
		c.completeInDoubt(i, ev.Answer)
	}
}

// completeInFlight completes the i-th entry in flight of the open claim.
//
// If the digests differ, the callers still get their responses, because the entry is committed. Only the tip is
// suspect. The next claim starts again from the applied image.
func (c *Core) completeInFlight(now time.Time, i int, a Answer) {
	f := c.tip.inFlight[i]
	why := c.failureReason(f, a)
	if why != "" {
		c.endClaim(now, why)
		c.completeInDoubt(slices.Index(c.inDoubt, f), a)
		return
	}
	// The guard checks each entry's first offset, so all earlier entries of this claim were applied too.
	for _, done := range c.tip.popApplied(i + 1) {
		c.resolve(done, true)
	}
	c.failures = 0
	if a.Result.Image.Digest() != f.after.Digest() {
		c.endClaim(now, "the applied image differs from the speculative image")
		c.log(hclog.Error, "applied image differs from the speculative image",
			"metadata_offset", f.after.AppliedOffset(), "want_digest", f.after.Digest(), "got_digest", a.Result.Image.Digest())
		return
	}
	c.tip.rebase(a.Result.Image)
}

// failureReason returns why an answer ends the claim, or "" if the entry was applied as proposed.
func (c *Core) failureReason(f *proposal, a Answer) string {
	switch {
	case a.Err != nil:
		return a.Err.Error()
	case a.Result.Outcome == fsm.Dropped:
		return "an entry was dropped: " + mismatch(a.Result.Mismatch)
	case a.Result.Outcome == fsm.Broken:
		return "an entry cannot be applied: " + errorText(a.Result.Err)
	case a.Result.FirstOffset != f.first || a.Result.ControllerEpoch != f.epoch:
		return "the result belongs to a different entry"
	}
	return ""
}

// completeInDoubt resolves the i-th proposal in doubt if the answer is definite. Otherwise onObserved resolves it
// later.
func (c *Core) completeInDoubt(i int, a Answer) {
	f := c.inDoubt[i]
	applied, known := outcomeOf(f, a)
	switch {
	case a.Err == nil && a.Result.Outcome == fsm.Broken:
		c.removeInDoubt(i)
		c.respondUnknown(f, "the change is committed, but this node cannot apply it: "+errorText(a.Result.Err))
		c.emit(Halt{Err: brokenError(a.Result.Err)})
	case known:
		c.removeInDoubt(i)
		c.resolve(f, applied)
	}
	c.pruneInDoubt()
}

// advance starts a claim if one is due, and then decides and proposes until the limit on entries in flight is reached.
func (c *Core) advance(now time.Time) {
	if c.phase == Idle && c.leading && !now.Before(c.claimAt) {
		c.beginClaim(now)
	}
	for c.phase == Open && c.tip.canPropose(c.cfg.Depth) {
		c.decideQueued(now)
		if c.phase != Open || len(c.tip.staged) == 0 {
			break
		}
		c.propose(now)
	}
	if c.phase == Open && (len(c.barriers) > 0 || len(c.tip.held.decisions) > 0) &&
		len(c.tip.inFlight) == 0 && len(c.tip.staged) == 0 {
		c.proveLeadership(now)
	}
}

// complete emits the response to a request. For an internal request it runs the callback instead.
func (c *Core) complete(op *Op, out Outcome) {
	if op.internal {
		if op.callback != nil {
			op.callback(out)
		}
		return
	}
	c.emit(Respond{Op: op, Outcome: out})
}

func (c *Core) emit(e Effect) { c.effects = append(c.effects, e) }

func (c *Core) log(level hclog.Level, msg string, args ...any) {
	c.emit(LogLine{Level: level, Message: msg, Args: args})
}

// NextTick returns the time at which the Core needs a Tick, or the zero time if it needs none.
func (c *Core) NextTick() time.Time {
	switch {
	case c.active():
		if due := c.watch.NextDue(); !due.IsZero() && due.Before(c.nextTick) {
			return due
		}
		return c.nextTick
	case c.phase == Idle && c.leading:
		return c.claimAt
	}
	return time.Time{}
}

// QueueLen returns the number and total size of the requests that wait for a decision or a leadership proof.
func (c *Core) QueueLen() (ops, bytes int) {
	ops, bytes = len(c.queue)+len(c.barriers), c.queuedBytes
	t := c.tip
	if c.claim != nil {
		t = c.claim.renews
		ops += len(c.claim.barriers)
	}
	if t != nil {
		ops, bytes = ops+len(t.held.decisions), bytes+t.held.bytes
	}
	return ops, bytes
}

// Status returns a copy of the Core's state.
func (c *Core) Status() Status {
	s := Status{Phase: c.phase, Active: c.active(), Queued: len(c.queue), Counts: c.counts}
	if c.tip != nil {
		s.ControllerEpoch, s.ClaimOffset, s.InFlight = c.tip.epoch, c.tip.claimOffset, len(c.tip.inFlight)
	}
	if s.Active {
		s.Balance = c.balance.state.Summary(c.nextTick)
	}
	return s
}

// active reports whether the claim is open or being renewed. A renewal counts, so that it does not close broker
// sessions.
func (c *Core) active() bool {
	return c.phase == Open || c.phase == Claiming && c.claim.renews != nil
}

// Status is the state of a Core, for metrics and status pages.
type Status struct {
	Phase Phase
	// Active is true while the claim is open or being renewed.
	Active bool
	// ControllerEpoch and ClaimOffset identify the open claim. They are 0 without one.
	ControllerEpoch int64
	ClaimOffset     int64
	// Queued counts undecided requests. InFlight counts the unresolved entries of the open claim.
	Queued   int
	InFlight int
	Counts   Counts
	// Balance is zero unless the controller is active.
	Balance controller.BalanceSummary
}
