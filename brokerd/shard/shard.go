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
		cfg: &set.cfg, id: id, leaderEpoch: leaderEpoch, started: time.Now(), image: &set.image, imageChanged: make(chan struct{}, 1),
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
