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
	"github.com/skiffmq/skiff/fsm/invariants"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// decideQueued decides requests in the order of their arrival, until an entry is full or nobody waits.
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

// yieldsPerDecision is how often the loop gives way between two decisions. The runtime comes back to it after some sixty others each
// time, and while garbage is collected hundreds wait. If nobody does, it costs a few microseconds.
const yieldsPerDecision = 16

// yield lets others have this processor. Heartbeats wait for nothing else, and who never waits would keep it for 10 ms at a
// time.
func yield() {
	for range yieldsPerDecision {
		runtime.Gosched()
	}
}

// decide decides one request on the tip. Its answer waits for everything that it rests on.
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
		c.log(hclog.Error, "a decision was refused because it is wrong", "request", op.kind, "error", err)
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
			c.countFencings(parts[i].before, parts[i].batch)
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

// deferResponse has a decision wait for what its answer needs: what it was decided on, and if it wrote nothing, an entry of this
// claim that is proposed from now on. Once that is applied nobody else led in between, and what was decided is true at
// the entry's place in the log; until then a node that was deposed long ago could not tell.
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

// attachRetry gives a retry the answer of the first attempt.
func (c *Core) attachRetry(op *Op, d *decided) {
	if d.done {
		c.complete(op, d.outcome)
		return
	}
	d.ops = append(d.ops, op)
}

// decideAndFold makes the decision and folds it. An error says that the decision is wrong, by a bug of ours: the request is
// refused, the tip stays, and nothing reaches the log.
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
				"%s needs a batch of %d bytes; an entry holds %d", op.kind, size, c.entryBytes)}, nil, nil
		}
		after, err := fsm.Advance(img, []*metadatav1.Batch{b}, c.tip.epoch)
		if err != nil {
			return untypedDecision{}, nil, fmt.Errorf("does not fold: %w", err)
		}
		parts = append(parts, staged{batch: b, size: size, before: img, after: after})
		img = after
	}
	return v, parts, nil
}

// propose hands the staged batches to the log, as many as one entry holds. The barriers share the entry.
func (c *Core) propose(now time.Time) {
	before := c.tip.staged[0].before
	c.nextID++
	f, batches := c.tip.nextProposal(c.nextID, c.entryBytes)
	f.waiters = append(f.waiters, c.tip.held.drain()...)
	f.barriers, c.barriers = c.barriers, nil
	entry, err := fsm.EncodeEnvelope(&metadatav1.Envelope{
		Format:              fsm.EnvelopeFormat,
		ClusterId:           before.ClusterID(),
		Lineage:             before.Lineage().ID.Proto(),
		ControllerEpoch:     proto.Int64(f.epoch),
		ClaimOffset:         proto.Int64(f.claimOffset),
		FirstMetadataOffset: proto.Int64(f.first),
		DigestBefore:        proto.Uint64(before.Digest().Prefix()),
		Batches:             batches,
	})
	if err != nil {
		c.log(hclog.Error, "an entry cannot be encoded", "error", err)
		c.endClaim(now, "an entry cannot be encoded")
		c.completeInDoubt(slices.Index(c.inDoubt, f), Answer{Err: ErrNotAppended})
		return
	}
	c.counts.Entries++
	c.counts.Batches += uint64(len(batches))
	c.emit(Propose{ID: f.id, Entry: entry, Timeout: c.cfg.ProposeTimeout})
}

// resolve answers everybody who waits for an entry that certainly took effect, or certainly never will.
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

// respondLost answers a decision that never will take effect as a whole.
func (c *Core) respondLost(d *decided) {
	for _, op := range d.ops {
		if d.begun {
			c.complete(op, Outcome{Err: unknownOutcome(op.kind, "a part of it took effect before the claim ended")})
		} else {
			c.complete(op, Outcome{Err: notDone(op.kind, "the claim that decided it ended")})
		}
	}
	d.ops = nil
}

// respondUnknown answers everybody who waits for an entry of which it will never be known whether it took effect.
func (c *Core) respondUnknown(f *proposal, why string) {
	for _, d := range f.owners {
		for _, op := range d.ops {
			c.complete(op, Outcome{Err: unknownOutcome(op.kind, why)})
		}
		d.ops = nil
	}
}

// respond gives a decision to everybody who asked for it.
func (c *Core) respond(d *decided) {
	for _, op := range d.ops {
		c.complete(op, d.outcome)
	}
	d.ops = nil
}

// refuseQueued answers everybody who was not decided yet.
func (c *Core) refuseQueued(why string) {
	for _, op := range slices.Concat(c.queue, c.barriers) {
		c.complete(op, Outcome{Err: notDone(op.kind, why)})
	}
	c.queue, c.queuedBytes, c.barriers = nil, 0, nil
}

// onOpDeadline lets go of a request whose caller is gone.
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
				c.complete(op, Outcome{Err: unknownOutcome(op.kind, "its deadline passed")})
			}
		}
	}
	c.pruneInDoubt()
}

// outcomeOf says whether an answer tells that the entry took effect, and whether it tells anything.
func outcomeOf(f *proposal, a Answer) (applied, known bool) {
	switch {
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
