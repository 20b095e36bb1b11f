package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	groupstate "github.com/skiffmq/skiff/brokerd/group/state"
	consumergroup "github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	txnstate "github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
)

// callTimeout is how long a call waits for a coordinator's response.
const callTimeout = 1500 * time.Millisecond

// errDisconnected means that the broker closed the connection without executing the request.
var errDisconnected = errors.New("disconnected")

// coordinator is one load of a partition of __transaction_state or __consumer_offsets. The state machine, the queue of
// writes and the loader are real. Events on the agenda replace the goroutines of package shard.
//
// It never checks whether its broker is isolated, so a deposed coordinator answers for longer than a real one.
type coordinator struct {
	h      *hosted
	driver shard.Driver
	loaded bool
	calls  []*parkedCall
	// written is the offset after the last append in this leader epoch. The machine has the records below applied.
	written, applied int64
	// armed is the time of the next Tick, or zero.
	armed time.Time
}

// responder receives the result of a request. err includes the error code in resp.
type responder func(resp kmsg.Response, err error)

type parkedCall struct {
	machine.Call
	respond responder
}

func isInternal(topic string) bool {
	return topic == fsm.TransactionsTopic || topic == fsm.OffsetsTopic
}

// coordinate starts and stops the broker's coordinators, and passes its image on, as shard.Set.Apply does.
func (b *broker) coordinate() {
	for _, id := range sortedKeys(b.replicas) {
		h := b.replicas[id]
		if !isInternal(h.topic) {
			continue
		}
		st := h.solo.State()
		if c := h.coordinator; c != nil && (!st.Leader || st.LeaderEpoch != c.driver.LeaderEpoch) {
			c.stop()
		}
		if c := h.coordinator; c == nil && st.Leader {
			h.startCoordinator(st.LeaderEpoch, 0)
		} else if c != nil && c.loaded {
			c.apply(c.driver.Machine.SetImage(b.s.agenda.time(), b.img))
		}
	}
}

func (h *hosted) startCoordinator(leaderEpoch int32, written int64) {
	c := &coordinator{h: h, written: written}
	c.driver = shard.Driver{Machine: h.newMachine(leaderEpoch), ID: h.id, LeaderEpoch: leaderEpoch, Reply: c.reply, Start: c.runJob}
	h.coordinator = c
	c.load(&shard.Loader{Machine: c.driver.Machine, Logger: hclog.NewNullLogger()})
}

func (h *hosted) newMachine(leaderEpoch int32) machine.Machine {
	s, senders := h.b.s, h.b.senders[h.topic]
	late := func(producerID int64, epoch int16, connection uint64) bool {
		return connection != deposedConnection && senders.Late(producerID, epoch, connection)
	}
	if h.topic == fsm.TransactionsTopic {
		return txnstate.New(txnstate.Config{
			Budget: unlimited[txnstate.Account]{}, CoordinatorEpoch: leaderEpoch, Late: late,
			OffsetsTopic: fsm.OffsetsTopic, GroupPartition: group.PartitionOf,
		})
	}
	groups := groupstate.New(groupLimits(), unlimited[groupstate.Owner]{}, rand.New(rand.NewPCG(s.rnd.Uint64(), 0)))
	groups.Late = late
	return groups
}

// unlimited is a memory budget without a limit.
type unlimited[Key any] struct{}

func (unlimited[Key]) Allows(Key, int) bool { return true }
func (unlimited[Key]) Add(Key, int)         {}

func (c *coordinator) running() bool { return c.h.b.replicas[c.h.id] == c.h && c.h.coordinator == c }

// after schedules an event that is dropped if the coordinator stops first.
func (c *coordinator) after(d time.Duration, fn func()) {
	c.h.b.s.agenda.after(d, &c.h.b.proc, func() {
		if c.running() {
			fn()
		}
	})
}

func (c *coordinator) stop() {
	c.h.coordinator = nil
	for _, call := range c.calls {
		call.respond(nil, kerr.NotCoordinator)
	}
}

// load reads one part of the log, and schedules the next read until it has reached the high watermark.
func (c *coordinator) load(l *shard.Loader) {
	h, s, epoch := c.h, c.h.b.s, c.driver.LeaderEpoch
	c.after(s.between(time.Millisecond, 20*time.Millisecond), func() {
		res, _ := h.solo.Read(replica.FetchPartition{
			ID: h.id, Offset: l.Next, CurrentLeaderEpoch: epoch, LastFetchedEpoch: -1, MaxBytes: fetchBytes,
		}, replica.ConsumerReplicaID, -1, true)
		if err := l.Load(res.Records); err != nil {
			s.fail(23, "%s cannot be loaded: %v", h, err)
		}
		high, err := h.solo.ListOffset(replica.ListOffsetQuery{CurrentLeaderEpoch: epoch, Timestamp: replica.TimestampLatest})
		if err != nil || l.Next < max(high.Offset, c.written) {
			c.load(l)
			return
		}
		s.tracef("%s is loaded up to %d in epoch %d", h, l.Next, epoch)
		c.loaded, c.applied = true, l.Next
		s.txns.noteLoaded(c)
		c.apply(c.driver.Machine.Loaded(s.agenda.time(), h.b.img))
		c.checkMembers()
	})
}

// apply carries out the effects of an event, starts the next round, and schedules the next Tick.
func (c *coordinator) apply(e machine.Effects) {
	s, m := c.h.b.s, c.driver.Machine
	c.driver.Apply(s.agenda.time(), e)
	if r := c.driver.NextRound(); r != nil {
		c.after(s.between(0, time.Millisecond), func() { c.write(r) })
	}
	if next := m.Next(); !next.IsZero() && (c.armed.IsZero() || next.Before(c.armed)) {
		c.armed = next
		c.after(next.Sub(s.agenda.time()), func() {
			if c.armed.Equal(next) {
				c.armed = time.Time{}
				c.apply(m.Tick(s.agenda.time()))
			}
		})
	}
}

// write appends a round and waits for its record batches. Sometimes the wait fails although the write commits.
func (c *coordinator) write(r *shard.Round) {
	h, s := c.h, c.h.b.s
	appended := r.Append(appender{h.solo}, s.agenda.time())
	errs, left := make([]error, len(appended)), len(appended)+1
	finished := func() {
		if left--; left == 0 {
			r.Replicated(errs)
			c.after(0, func() { c.complete(r) })
		}
	}
	for i, a := range appended {
		c.written = max(c.written, a.LastOffset+1)
		w := h.await(a, func(err error) {
			errs[i] = err
			finished()
		})
		if s.raft.unruly && s.rnd.IntN(200) == 0 {
			w.finish(replica.ErrRequestTimedOut)
		}
		s.plant.completeEarly(h, w)
	}
	finished()
	h.changed()
}

func (c *coordinator) complete(r *shard.Round) {
	s := c.h.b.s
	if err := c.driver.Complete(s.agenda.time(), r); err != nil {
		s.tracef("%s is reloaded: %v", c.h, err)
		c.stop()
		c.h.startCoordinator(c.driver.LeaderEpoch, c.written)
		return
	}
	c.applied = max(c.applied, c.written)
	c.apply(machine.Effects{})
	c.checkMembers()
}

// appender adapts one partition to shard.Appender.
type appender struct{ solo *replica.PartitionDriver }

func (a appender) Append(_ fsm.PartitionID, records []byte, o replica.AppendOptions) (replica.Appended, error) {
	return a.solo.Append(records, o)
}

func (a appender) AppendMarker(_ fsm.PartitionID, m recordbatch.Marker, o replica.MarkerOptions) (replica.Appended, error) {
	return a.solo.AppendMarker(m, o)
}

// coordinatorOf returns the loaded coordinator of a partition, or nil.
func (b *broker) coordinatorOf(id fsm.PartitionID) *coordinator {
	if h := b.replicas[id]; h != nil && h.coordinator != nil && h.coordinator.loaded {
		return h.coordinator
	}
	return nil
}

// submit passes a request to the machine. c may be nil.
func (c *coordinator) submit(req kmsg.Request, connection uint64, respond responder) {
	if c == nil {
		respond(nil, kerr.NotCoordinator)
		return
	}
	s, m := c.h.b.s, c.driver.Machine
	call := &parkedCall{Call: machine.Call{Request: req, Connection: s.plant.connection(connection)}, respond: respond}
	c.calls = append(c.calls, call)
	c.apply(m.Handle(s.agenda.time(), &call.Call))
	if !slices.Contains(c.calls, call) {
		return
	}
	c.after(callTimeout, func() {
		if slices.Contains(c.calls, call) {
			c.calls = without(c.calls, call)
			respond(nil, kerr.CoordinatorNotAvailable)
			c.apply(m.Abandon(s.agenda.time(), &call.Call))
		}
	})
}

func (c *coordinator) reply(r machine.Reply) {
	if i := slices.IndexFunc(c.calls, func(call *parkedCall) bool { return &call.Call == r.To }); i >= 0 {
		call := c.calls[i]
		c.calls = slices.Delete(c.calls, i, i+1)
		call.respond(r.Response, errorOf(r.Response))
	}
}

// errorOf returns the error in a response. Each request of the simulator names one partition or one group.
func errorOf(response kmsg.Response) error {
	var code int16
	switch resp := response.(type) {
	case nil:
		return errDisconnected
	case *txnstate.VerifyResponse:
		code = codeOf(resp.Refusal)
	case *groupstate.MarkerResult:
		code = codeOf(resp.Refusal)
	case *kmsg.InitProducerIDResponse:
		code = resp.ErrorCode
	case *kmsg.AddPartitionsToTxnResponse:
		code = resp.Topics[0].Partitions[0].ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		code = resp.ErrorCode
	case *kmsg.EndTxnResponse:
		code = resp.ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		code = resp.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		code = resp.Topics[0].Partitions[0].ErrorCode
	case *kmsg.ConsumerGroupHeartbeatResponse:
		code = resp.ErrorCode
	}
	return kerr.ErrorForCode(code)
}

func codeOf(refusal *kerr.Error) int16 {
	if refusal == nil {
		return 0
	}
	return refusal.Code
}

// runJob runs a job of either machine.
func (c *coordinator) runJob(j machine.Job) {
	s := c.h.b.s
	finished := func() { c.apply(c.driver.Machine.CompleteJob(s.agenda.time(), j)) }
	switch job := j.(type) {
	case *txnstate.MarkersJob:
		c.sendMarkers(job.Decision, finished)
		return
	case *txnstate.ProducerIDJob:
		s.txns.producerIDs++
		job.ID = s.txns.producerIDs
	case *consumergroup.Job:
		job.Run(context.Background())
	default:
		panic(fmt.Sprintf("the simulator cannot run a job of type %T", j))
	}
	c.after(s.between(0, 50*time.Millisecond), finished)
}
