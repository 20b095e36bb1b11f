package shard

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
	"github.com/skiffmq/skiff/internal/sleep"
)

// Shard runs the machine of one partition in one leader epoch. Its exported methods are safe for concurrent use.
type Shard struct {
	cfg         *Config
	id          fsm.PartitionID
	leaderEpoch int32
	started     time.Time
	logger      hclog.Logger
	// image is the newest metadata image. imageChanged has a buffer of one.
	image        *atomic.Pointer[fsm.Image]
	imageChanged chan struct{}

	life   context.Context //nolint:containedctx // the lifetime of the shard, not of a call
	resign context.CancelFunc
	// service accepts calls. It is nil while the partition is being loaded.
	service atomic.Pointer[service]
	// keys and items are read by Size.
	keys, items atomic.Int64
	// written is the offset after the last record that this shard has appended. The write goroutine changes it, and
	// load reads it while there is no such goroutine.
	written int64
}

func newShard(set *Set, id fsm.PartitionID, leaderEpoch int32) *Shard {
	s := &Shard{
		cfg: &set.cfg, id: id, leaderEpoch: leaderEpoch, started: time.Now(),
		image: &set.image, imageChanged: make(chan struct{}, 1),
		logger: set.cfg.Logger.With("topic", set.cfg.Topic, "partition", id.Partition, "leader_epoch", leaderEpoch),
	}
	s.life, s.resign = context.WithCancel(context.Background())
	return s
}

// Submit passes a call to the shard's goroutine and waits for the response. The response is nil if the machine
// asks to close the connection.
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

// Serving reports whether the shard is loaded, and this broker is still the partition's leader.
func (s *Shard) Serving() bool { return s.life.Err() == nil && !s.Loading() && !s.Isolated() }

// LeaderEpoch returns the leader epoch in which the shard runs.
func (s *Shard) LeaderEpoch() int32 { return s.leaderEpoch }

// Loading reports whether the partition is being loaded.
func (s *Shard) Loading() bool { return s.service.Load() == nil }

// Size returns the result of [machine.Machine.Size] after the latest event.
func (s *Shard) Size() (keys, items int64) { return s.keys.Load(), s.items.Load() }

// run loads and serves the partition until the shard is stopped. It reloads after a write with an unknown outcome,
// which usually means that leadership has moved.
func (s *Shard) run() {
	defer s.resign()
	for {
		m := s.load()
		if m == nil {
			return
		}
		s.serve(m)
		m.Release()
		if !sleep.For(s.life, reloadPause) {
			return
		}
	}
}

// service holds the channels of a loaded machine. Each reload creates a new one.
type service struct {
	life  context.Context //nolint:containedctx // the lifetime of the machine, not of a call
	calls chan *machine.Call
	// abandoned receives calls whose client stopped waiting.
	abandoned chan *machine.Call
	// ended is closed when the machine no longer uses its calls.
	ended chan struct{}
	// rounds leads to the write goroutine, and written back. Each has a buffer for the one round in flight.
	rounds, written chan *Round
	// finished receives the jobs that have their result.
	finished chan machine.Job
	// running counts the write goroutine and the jobs.
	running sync.WaitGroup
}

// serve runs a loaded machine until the shard is stopped or a write has an unknown outcome.
func (s *Shard) serve(m machine.Machine) {
	life, stop := context.WithCancel(s.life)
	sv := &service{
		life: life, calls: make(chan *machine.Call), abandoned: make(chan *machine.Call), ended: make(chan struct{}),
		rounds: make(chan *Round, 1), written: make(chan *Round, 1), finished: make(chan machine.Job),
	}
	d := &Driver{
		Machine: m, ID: s.id, LeaderEpoch: s.leaderEpoch,
		Reply: func(r machine.Reply) { r.To.Answer <- r.Response }, // the channel is buffered and gets one response
		Start: func(j machine.Job) { sv.running.Go(func() { s.runJob(sv, j) }) },
	}
	sv.running.Go(func() { s.write(sv) })
	img := s.image.Load()
	d.Apply(time.Now(), m.Loaded(time.Now(), img))
	s.updateStats(m)
	s.service.Store(sv)
	if err := s.handleEvents(sv, d, img); err != nil && life.Err() == nil {
		s.logger.Info("reloading coordinator state after a write with an unknown outcome", "error", err)
	}
	s.service.Store(nil)
	close(sv.ended)
	stop()
	close(sv.rounds)
	sv.running.Wait()
}

// handleEvents is the loop of a machine that has seen img. It returns nil when the shard is stopped.
func (s *Shard) handleEvents(sv *service, d *Driver, img *fsm.Image) error {
	m := d.Machine
	// begin starts an event. The newest image comes first, so that a call finds the topic that its client just created.
	begin := func() time.Time {
		now := time.Now()
		if newest := s.image.Load(); newest != img {
			img = newest
			d.Apply(now, m.SetImage(now, img))
		}
		return now
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	timer.Stop()
	var armed time.Time // zero while the timer is stopped
	for {
		if r := d.NextRound(); r != nil {
			sv.rounds <- r
		}
		if next := m.Next(); !next.IsZero() && (armed.IsZero() || next.Before(armed)) {
			armed = next // an early Tick is cheaper than moving the timer after each event
			timer.Reset(time.Until(next))
		}
		select {
		case <-sv.life.Done():
			return nil
		case <-s.imageChanged:
			begin()
		case call := <-sv.calls:
			now := begin()
			d.Apply(now, m.Handle(now, call))
		case call := <-sv.abandoned:
			now := begin()
			d.Apply(now, m.Abandon(now, call))
		case j := <-sv.finished:
			now := begin()
			d.Apply(now, m.CompleteJob(now, j))
		case <-timer.C:
			armed = time.Time{}
			now := begin()
			d.Apply(now, m.Tick(now))
		case r := <-sv.written:
			if err := d.Complete(begin(), r); err != nil {
				return err
			}
		}
		s.updateStats(m)
	}
}

func (s *Shard) updateStats(m machine.Machine) {
	keys, items := m.Size()
	s.keys.Store(int64(keys))
	s.items.Store(int64(items))
}

// write appends the rounds and waits for the in-sync replicas. The wait has no timeout, because a round can still
// commit as long as this broker leads. Client requests time out separately.
func (s *Shard) write(sv *service) {
	for r := range sv.rounds {
		appended := r.Append(s.cfg.Replicas, time.Now())
		errs := s.cfg.Replicas.AwaitReplicated(sv.life, appended)
		for i, a := range appended {
			s.written = max(s.written, a.LastOffset+1)
			if invariants.Enabled && errs[i] == nil {
				s.assertCommitted(a)
			}
		}
		r.Replicated(errs)
		sv.written <- r
	}
}

// runJob drops the job if its machine has stopped, because the job may then have returned without a result.
func (s *Shard) runJob(sv *service, j machine.Job) {
	s.cfg.RunJob(sv.life, j)
	if sv.life.Err() != nil {
		return
	}
	select {
	case sv.finished <- j:
	case <-sv.life.Done():
	}
}
