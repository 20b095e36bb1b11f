package group

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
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

	life   context.Context //nolint:containedctx // it is the shard's life, not a call's
	resign context.CancelFunc
	// service takes calls; it is nil while the partition is being loaded.
	service atomic.Pointer[service]
	// numGroups and numOffsets are what Stats tells.
	numGroups, numOffsets atomic.Int64

	// run: owned by the goroutine of run. queue are writes that wait for the one under way, queued their bytes.
	// batchBytes is how much is written together.
	groups     *state.Groups
	queue      []*state.Write
	queued     int
	batchBytes int
	// appended gives the batch under way back; it is nil while there is none.
	appended chan batch
}

// service is the time from one loading of the partition to its end.
type service struct {
	calls chan *state.Call
	// abandoned receives calls whose client stopped waiting.
	abandoned chan *state.Call
	// ended is closed when nobody answers any more.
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

// submit hands a call to the shard and waits for the answer.
func (s *shard) submit(ctx context.Context, call state.Call) kmsg.Response {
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

// whileLoading answers before it is known which groups there are. Members keep their sessions, and whoever waits for an assignment
// begins anew, as in Kafka: older clients do not expect to be told the reason.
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

// run is the life of the shard. If it is not known what the log has of a write, the partition is loaded anew: mostly another broker leads
// by then, which the metadata is about to say.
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

// serve answers calls until the shard ends, or a write fails in a way that leaves open what the log has.
func (s *shard) serve() {
	now := &service{calls: make(chan *state.Call), abandoned: make(chan *state.Call), ended: make(chan struct{})}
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

// pause waits, and returns false when the shard ends before.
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

// updateStats tells Stats what there is.
func (s *shard) updateStats() {
	groups, offsets := s.groups.Size()
	s.numGroups.Store(int64(groups))
	s.numOffsets.Store(int64(offsets))
}

// applyEffects does what the groups have decided.
func (s *shard) applyEffects(e state.Effects) {
	for _, r := range e.Replies {
		r.To.Answer <- r.Response // there is room: a call is answered once
	}
	for _, w := range e.Writes {
		size := sizeOf(w)
		if s.queued+size > queueBytesMax {
			s.applyEffects(s.groups.CompleteWrite(time.Now(), w, state.Outcome{Refusal: kerr.CoordinatorNotAvailable}))
			continue
		}
		s.queue = append(s.queue, w)
		s.queued += size
	}
}
