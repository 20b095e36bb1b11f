package group

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// shard coordinates the groups of one partition in one leader epoch.
type shard struct {
	id          fsm.PartitionID
	leaderEpoch int32
	replicas    Replicas
	limits      state.Limits
	budget      *memberBudget
	logger      hclog.Logger

	life   context.Context //nolint:containedctx // the lifetime of the shard, not of a call
	resign context.CancelFunc
	// service accepts calls. It is nil while the partition is being loaded.
	service atomic.Pointer[service]
	// numGroups and numOffsets are read by Stats.
	numGroups, numOffsets atomic.Int64

	// The run goroutine owns the following. queue holds the writes that wait for the current append, and queued is
	// their size. batchBytes is the size limit of the next batch.
	groups     *state.Groups
	queue      []*machine.Write
	queued     int
	batchBytes int
	// appended delivers the result of the append in flight. It is nil if no append is in flight.
	appended chan batch
}

// service holds the channels of a loaded shard. Each reload creates a new one.
type service struct {
	calls chan *machine.Call
	// abandoned receives calls whose client stopped waiting.
	abandoned chan *machine.Call
	// ended is closed when the shard stops serving.
	ended chan struct{}
}

func (c *Coordinator) newShard(id fsm.PartitionID, leaderEpoch int32) *shard {
	s := &shard{
		id: id, leaderEpoch: leaderEpoch, replicas: c.cfg.Replicas, limits: c.cfg.Limits, budget: c.budget, batchBytes: batchBytesMax,
		logger: c.cfg.Logger.With("partition", id.Partition, "leader_epoch", leaderEpoch),
	}
	s.life, s.resign = context.WithCancel(context.Background())
	return s
}

// submit passes a call to the shard's goroutine and waits for the response.
func (s *shard) submit(ctx context.Context, call machine.Call) kmsg.Response {
	now := s.service.Load()
	if now == nil {
		return whileLoading(call.Request)
	}
	call.Answer = make(chan kmsg.Response, 1)
	select {
	case now.calls <- &call:
	case <-now.ended:
		return state.Refuse(call.Request, kerr.NotCoordinator)
	case <-ctx.Done():
		return state.Refuse(call.Request, kerr.CoordinatorNotAvailable)
	}
	if call.Accepted != nil {
		call.Accepted()
	}
	select {
	case resp := <-call.Answer:
		return resp
	case <-now.ended:
		return state.Refuse(call.Request, kerr.NotCoordinator)
	case <-ctx.Done():
	}
	select {
	case now.abandoned <- &call:
	case <-now.ended:
	}
	return state.Refuse(call.Request, kerr.CoordinatorNotAvailable)
}

// whileLoading returns the response for a request that arrives while the partition is loading. Heartbeat succeeds and
// SyncGroup triggers a rejoin, as in Kafka, because older clients do not expect COORDINATOR_LOAD_IN_PROGRESS there.
func whileLoading(req kmsg.Request) kmsg.Response {
	switch req.(type) {
	case *kmsg.HeartbeatRequest:
		return req.ResponseKind()
	case *kmsg.SyncGroupRequest:
		return state.Refuse(req, kerr.RebalanceInProgress)
	default:
		return state.Refuse(req, kerr.CoordinatorLoadInProgress)
	}
}

// run loads and serves the partition until the shard is stopped. It reloads after a write with an unknown outcome,
// which usually means that leadership has moved.
func (s *shard) run() {
	defer s.resign()
	for s.load() {
		s.serve()
		s.groups.Release()
		s.queue, s.queued = nil, 0
		if !s.pause(reloadPause) {
			return
		}
	}
}

// serve handles calls until the shard is stopped or a write has an unknown outcome.
func (s *shard) serve() {
	now := &service{calls: make(chan *machine.Call), abandoned: make(chan *machine.Call), ended: make(chan struct{})}
	s.updateStats()
	s.service.Store(now)
	defer close(now.ended)
	defer s.service.Store(nil)
	timer := time.NewTimer(time.Until(s.groups.Next()))
	defer timer.Stop()
	for {
		select {
		case <-s.life.Done():
			if s.appended != nil {
				<-s.appended
			}
			return
		case call := <-now.calls:
			s.applyEffects(s.groups.Handle(time.Now(), call))
		case call := <-now.abandoned:
			s.applyEffects(s.groups.Abandon(time.Now(), call))
		case b := <-s.appended:
			s.appended = nil
			if !s.completeBatch(b) {
				return
			}
		case <-timer.C:
			s.applyEffects(s.groups.Tick(time.Now()))
		}
		s.appendNext()
		s.updateStats()
		timer.Reset(time.Until(s.groups.Next()))
	}
}

// pause sleeps for d. It returns false if the shard is stopped first.
func (s *shard) pause(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.life.Done():
		return false
	}
}

func (s *shard) updateStats() {
	groups, offsets := s.groups.Size()
	s.numGroups.Store(int64(groups))
	s.numOffsets.Store(int64(offsets))
}

// applyEffects sends the responses and queues the writes.
func (s *shard) applyEffects(e machine.Effects) {
	for _, r := range e.Replies {
		r.To.Answer <- r.Response // never blocks: the channel is buffered and gets one response
	}
	for _, w := range e.Writes {
		size := sizeOf(w)
		if s.queued+size > queueBytesMax {
			s.applyEffects(s.groups.CompleteWrite(time.Now(), w, machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}))
			continue
		}
		s.queue = append(s.queue, w)
		s.queued += size
	}
}
