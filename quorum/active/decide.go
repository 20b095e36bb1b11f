package active

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// decideQueued decides requests in arrival order until the queue is empty or an entry is full. There is no batching
// timer: an idle controller proposes at once, and a busy one batches what arrived during the previous commit.
//
// For example, with one entry in flight at a time:
//
//	A arrives               A is decided and proposed as entry 1
//	B, C and D arrive       they wait in the queue, undecided
//	entry 1 is applied      A gets its response; B, C and D are decided and proposed as entry 2
//
// A request that times out while it is still undecided can be withdrawn, so its caller gets a definite result.
func (c *Core) decideQueued(now time.Time) {
	if len(c.queue) == 0 {
		return
	}
	env := c.decisionEnv(now)
	n := 0
	for n < len(c.queue) && c.tip.stagedBytes < c.entryBytes {
		op := c.queue[n]
		n++
		c.queuedBytes -= op.size
		if op.acquire() {
			c.decide(op, env)
			yield()
		}
	}
	c.queue = append([]*Op(nil), c.queue[n:]...)
}

// yieldsPerDecision is the number of runtime.Gosched calls between two decisions. Each call lets about sixty goroutines
// run, and hundreds can be waiting during garbage collection. If none is waiting, the calls cost a few microseconds.
const yieldsPerDecision = 16

// yield lets heartbeat goroutines run between decisions. The loop never blocks, so it could otherwise keep its
// processor for 10 ms at a time.
func yield() {
	for range yieldsPerDecision {
		runtime.Gosched()
	}
}

// decide decides one request on the tip. The response is deferred until everything that the decision saw is committed.
// For example, TOPIC_ALREADY_EXISTS must not be sent for a topic whose creation can still be lost.
//
// The soft state changes only after all batches have folded. So a decision that fails leaves both the tip and the soft
// state as they were.
func (c *Core) decide(op *Op, env *controller.Env) {
	if d := c.retries.find(op.key); d != nil {
		c.attachRetry(op, d)
		return
	}
	env.Cause, env.RequestID = op.cause, op.requestID
	v, parts, err := c.decideAndFold(op, env)
	d := &decided{ops: []*Op{op}}
	switch {
	case err != nil:
		c.counts.FoldFailures++
		c.log(hclog.Error, "request failed because of a controller bug", "request", op.kind, "error", err)
		d.outcome.Err = refuse(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, "%s: %v", op.kind, err)
	case v.refused != nil:
		d.outcome.Err = v.refused
		if broker, first := c.liveness.NoteRefusal(v.refused, env.Now); first {
			c.log(hclog.Warn, "broker registration refused", "broker", broker, "reason", v.refused.Message)
		}
	default:
		d.outcome.Reply = v.reply
	}
	if len(parts) > 0 {
		d.writes = true
		for i := range parts {
			parts[i].owner, parts[i].last = d, i == len(parts)-1
			c.reportFencings(parts[i].before, parts[i].batch)
			c.noteUnclean(parts[i].before, parts[i].batch)
			c.liveness.NoteFencings(parts[i].before, parts[i].batch)
		}
		c.tip.stage(parts)
		c.retries.add(op.key, d)
	}
	if err == nil && v.update != nil {
		c.updateSoftState(v.update, env)
	}
	d.outcome.MetadataOffset = c.tip.image.AppliedOffset()
	withMetadataOffset(d.outcome.Reply, d.outcome.MetadataOffset)
	c.deferResponse(op, d)
}

// deferResponse chooses what the response waits for. A write waits for its own entry. A request that allows a stale
// response waits for the batches that it saw. Any other request also needs proof that this node is still the leader;
// see readindex.go.
func (c *Core) deferResponse(op *Op, d *decided) {
	switch {
	case d.writes:
	case op.internal || op.allowStale:
		if !c.tip.waitForPending(d) {
			c.respond(d)
		}
	default:
		c.tip.hold(d, op.size)
	}
}

// attachRetry gives a retry the response of the first attempt, now or when that attempt completes.
//
// It needs no leadership proof. A committed write stays committed even if this node has been deposed since.
func (c *Core) attachRetry(op *Op, d *decided) {
	if d.done {
		c.complete(op, d.outcome)
		return
	}
	d.ops = append(d.ops, op)
}

// decideAndFold runs the decision and folds its batches, without changing the tip. An error means a bug in the
// controller.
//
// Folding before proposing limits such a bug to one failed request. A committed batch that does not fold
// would freeze every node, and freeze it again after each restart. A batch above the cluster's level would do the same
// to nodes with an older build, so it is refused.
func (c *Core) decideAndFold(op *Op, env *controller.Env) (v untypedDecision, parts []staged, err error) {
	defer func() {
		if r := recover(); r != nil {
			invariants.Repanic(r)
			v, parts, err = untypedDecision{}, nil, fmt.Errorf("panic: %v", r)
		}
	}()
	v = op.decide(c.tip.image, env)
	if v.refused != nil {
		return v, nil, nil
	}
	img := c.tip.image
	for _, b := range v.batches {
		size := proto.Size(b)
		if size+batchOverhead > c.entryBytes {
			return untypedDecision{refused: refuse(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
				"%s needs a batch of %d bytes; the limit is %d, so split the request", op.kind, size, c.entryBytes)}, nil, nil
		}
		if err := fsm.CheckLevel(b, img.Level()); err != nil {
			return untypedDecision{refused: refuse(controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION, "%s: %v", op.kind, err)}, nil, nil
		}
		after, err := fsm.Advance(img, []*metadatav1.Batch{b}, c.tip.epoch)
		if err != nil {
			return untypedDecision{}, nil, fmt.Errorf("the controller produced invalid records: %w", err)
		}
		parts = append(parts, staged{batch: b, size: size, before: img, after: after})
		img = after
	}
	return v, parts, nil
}

// propose proposes as many staged batches as fit in one entry. Barriers and held decisions wait for the same entry.
func (c *Core) propose(now time.Time) {
	before := c.tip.staged[0].before
	c.nextID++
	f, batches := c.tip.nextProposal(c.nextID, c.entryBytes)
	f.waiters = append(f.waiters, c.tip.held.drain()...)
	f.barriers, c.barriers = c.barriers, nil
	entry, err := encodeAtLevel(&metadatav1.Envelope{
		Format:              fsm.EnvelopeFormat,
		ClusterId:           before.ClusterID(),
		Lineage:             before.Lineage().ID.Proto(),
		ControllerEpoch:     proto.Int64(f.epoch),
		ClaimOffset:         proto.Int64(f.claimOffset),
		FirstMetadataOffset: proto.Int64(f.first),
		DigestBefore:        proto.Uint64(before.Digest().Prefix()),
		Batches:             batches,
	}, f.after.Level())
	if err != nil {
		c.log(hclog.Error, "failed to encode a metadata entry", "error", err)
		c.endClaim(now, "failed to encode a metadata entry")
		c.completeInDoubt(slices.Index(c.inDoubt, f), Answer{Err: ErrNotAppended})
		return
	}
	c.counts.Entries++
	c.emit(Propose{ID: f.id, Entry: entry, Timeout: c.cfg.ProposeTimeout})
}

// resolve completes the requests that wait for an entry whose outcome is now certain.
//
// For a decision that spans two entries:
//
//	first     second    response
//	applied   applied   the reply
//	applied   lost      OUTCOME_UNKNOWN: a part took effect
//	lost      lost      NOT_CONTROLLER
//
// The guard rules out the fourth case. Results can arrive in any order, so a failure is reported only when all proposed
// entries have one.
func (c *Core) resolve(f *proposal, applied bool) {
	for _, d := range f.owners {
		d.unknown--
		d.begun = d.begun || applied
		d.lost = d.lost || !applied
		if d.lost && d.unknown == 0 {
			c.respondLost(d)
		}
	}
	if !applied {
		return
	}
	for _, d := range f.waiters {
		d.done = true
		c.respond(d)
	}
	for _, op := range f.barriers {
		c.complete(op, Outcome{Image: f.after, MetadataOffset: f.after.AppliedOffset()})
	}
}

// respondLost fails a decision of which at least one entry will never take effect.
func (c *Core) respondLost(d *decided) {
	for _, op := range d.ops {
		if d.begun {
			c.complete(op,
				Outcome{Err: unknownOutcome(op.kind, "only a part of the change was applied before the controller stepped down")})
		} else {
			c.complete(op, Outcome{Err: notDone(op.kind, "the controller stepped down before the change was committed")})
		}
	}
	d.ops = nil
}

// respondUnknown sends OUTCOME_UNKNOWN to the writers of an entry whose outcome this node can no longer learn.
func (c *Core) respondUnknown(f *proposal, why string) {
	for _, d := range f.owners {
		for _, op := range d.ops {
			c.complete(op, Outcome{Err: unknownOutcome(op.kind, why)})
		}
		d.ops = nil
	}
}

// respond sends the outcome of a decision to the request and its retries.
func (c *Core) respond(d *decided) {
	for _, op := range d.ops {
		c.complete(op, d.outcome)
	}
	d.ops = nil
}

// refuseQueued fails all requests that have not been decided yet.
func (c *Core) refuseQueued(why string) {
	for _, op := range slices.Concat(c.queue, c.barriers) {
		c.complete(op, Outcome{Err: notDone(op.kind, why)})
	}
	c.queue, c.queuedBytes, c.barriers = nil, 0, nil
}

// onOpDeadline releases a request whose caller has stopped waiting.
func (c *Core) onOpDeadline(op *Op) {
	if i := slices.Index(c.queue, op); i >= 0 {
		c.queue = slices.Delete(c.queue, i, i+1)
		c.queuedBytes -= op.size
	}
	c.barriers = slices.DeleteFunc(c.barriers, func(o *Op) bool { return o == op })
	for _, f := range c.inDoubt {
		for _, d := range f.owners {
			if i := slices.Index(d.ops, op); i >= 0 {
				d.ops = slices.Delete(d.ops, i, i+1)
				c.complete(op, Outcome{Err: unknownOutcome(op.kind, "the request timed out")})
			}
		}
	}
	c.pruneInDoubt()
}

// outcomeOf reports whether the entry took effect. If known is false, the answer leaves that open.
func outcomeOf(f *proposal, a Answer) (applied, known bool) {
	switch {
	case f.applied:
		return true, true
	case errors.Is(a.Err, ErrNotAppended):
		return false, true
	case a.Err != nil:
		return false, false
	case a.Result.Outcome == fsm.Dropped:
		return false, true
	case a.Result.Outcome == fsm.Applied && a.Result.FirstOffset == f.first && a.Result.ControllerEpoch == f.epoch:
		return true, true
	}
	return false, false
}

func mismatch(m *fsm.Mismatch) string {
	if m == nil {
		return "no reason given"
	}
	return m.Error()
}

func errorText(err error) string {
	if err == nil {
		return "no reason given"
	}
	return err.Error()
}

func brokenError(err error) error { return fmt.Errorf("%w: %s", ErrBroken, errorText(err)) }
