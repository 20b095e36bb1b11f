package shard

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// Shard runs the machine of one partition in one leader epoch. Its exported methods are safe for concurrent use.
type Shard struct {
	cfg         *Config
	id          fsm.PartitionID
	leaderEpoch int32
	logger      hclog.Logger

	life   context.Context //nolint:containedctx // the lifetime of the shard, not of a call
	resign context.CancelFunc
	// service accepts calls. It is nil while the partition is being loaded.
	service atomic.Pointer[service]
	// keys and items are read by Size.
	keys, items atomic.Int64

	// The run goroutine owns the following. queue holds the writes that wait for the current append, and queued is
	// their size. batchBytes is the size limit of the next batch.
	machine    machine.Machine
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

func newShard(cfg *Config, id fsm.PartitionID, leaderEpoch int32) *Shard {
	s := &Shard{
		cfg: cfg, id: id, leaderEpoch: leaderEpoch, batchBytes: batchBytesMax,
		logger: cfg.Logger.With("topic", cfg.Topic, "partition", id.Partition, "leader_epoch", leaderEpoch),
	}
	s.life, s.resign = context.WithCancel(context.Background())
	return s
}

// Submit passes a call to the shard's goroutine and waits for the response.
func (s *Shard) Submit(ctx context.Context, call machine.Call) kmsg.Response {
	now := s.service.Load()
	if now == nil {
		return s.cfg.WhileLoading(call.Request)
	}
	call.Answer = make(chan kmsg.Response, 1)
	select {
	case now.calls <- &call:
	case <-now.ended:
		return s.cfg.Refuse(call.Request, kerr.NotCoordinator)
	case <-ctx.Done():
		return s.cfg.Refuse(call.Request, kerr.CoordinatorNotAvailable)
	}
	if call.Accepted != nil {
		call.Accepted()
	}
	select {
	case resp := <-call.Answer:
		return resp
	case <-now.ended:
		return s.cfg.Refuse(call.Request, kerr.NotCoordinator)
	case <-ctx.Done():
	}
	select {
	case now.abandoned <- &call:
	case <-now.ended:
	}
	return s.cfg.Refuse(call.Request, kerr.CoordinatorNotAvailable)
}

// Isolated reports whether another broker may have replaced this one as the partition's leader.
func (s *Shard) Isolated() bool { return s.cfg.Replicas.Isolated(s.id) }

// Loading reports whether the partition is being loaded.
func (s *Shard) Loading() bool { return s.service.Load() == nil }

// Size returns the result of [machine.Machine.Size] after the latest event.
func (s *Shard) Size() (keys, items int64) { return s.keys.Load(), s.items.Load() }

// run loads and serves the partition until the shard is stopped. It reloads after a write with an unknown outcome,
// which usually means that leadership has moved.
func (s *Shard) run() {
	defer s.resign()
	for s.load() {
		s.serve()
		s.machine.Release()
		s.queue, s.queued = nil, 0
		if !sleep.For(s.life, reloadPause) {
			return
		}
	}
}

// serve handles calls until the shard is stopped or a write has an unknown outcome.
func (s *Shard) serve() {
	now := &service{calls: make(chan *machine.Call), abandoned: make(chan *machine.Call), ended: make(chan struct{})}
	s.updateStats()
	s.service.Store(now)
	defer close(now.ended)
	defer s.service.Store(nil)
	timer := time.NewTimer(time.Until(s.machine.Next()))
	defer timer.Stop()
	for {
		select {
		case <-s.life.Done():
			if s.appended != nil {
				<-s.appended
			}
			return
		case call := <-now.calls:
			s.applyEffects(s.machine.Handle(time.Now(), call))
		case call := <-now.abandoned:
			s.applyEffects(s.machine.Abandon(time.Now(), call))
		case b := <-s.appended:
			s.appended = nil
			if !s.completeBatch(b) {
				return
			}
		case <-timer.C:
			s.applyEffects(s.machine.Tick(time.Now()))
		}
		s.appendNext()
		s.updateStats()
		timer.Reset(time.Until(s.machine.Next()))
	}
}

func (s *Shard) updateStats() {
	keys, items := s.machine.Size()
	s.keys.Store(int64(keys))
	s.items.Store(int64(items))
}

// applyEffects sends the responses and queues the writes.
func (s *Shard) applyEffects(e machine.Effects) {
	for _, r := range e.Replies {
		r.To.Answer <- r.Response // never blocks: the channel is buffered and gets one response
	}
	for _, w := range e.Writes {
		size := sizeOf(w)
		if s.queued+size > QueueBytesMax {
			s.applyEffects(s.machine.CompleteWrite(time.Now(), w, machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}))
			continue
		}
		s.queue = append(s.queue, w)
		s.queued += size
	}
}
