package lag

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// defaultInterval is the default of Config.Interval.
	defaultInterval = 5 * time.Second
	// roundTimeout bounds the wait for the leaders.
	roundTimeout = 5 * time.Second
	// lookupsPerInterval bounds the average cost.
	// A round with more lookups in logs multiplies the interval and the timeout.
	lookupsPerInterval = 10_000
	// offsetsPerLookup is the number of committed offsets that cost as much as one lookup.
	offsetsPerLookup = 10
	// idleAfter is the time without a commit after which a group gives its series to one that commits.
	idleAfter = 24 * time.Hour
)

// Config configures a Sampler. All fields but Limits, Interval and Copying are required.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Progress is [group.Coordinator.Progress].
	Progress func(context.Context) []group.Progress
	// Backlog reads a partition that this broker leads; see replica.Manager.Backlog.
	Backlog func(id fsm.PartitionID, leaderEpoch int32, offsets []int64) (high int64, timestamps []int64, err error)
	// Connect connects to another broker.
	Connect func(ctx context.Context, broker int32) (*wire.Conn, error)
	// Copying, if set, is mirror.Manager.Copying. A partition then has a high watermark only while a mirror copies it.
	Copying func(fsm.PartitionID) bool
	// Image returns the broker's current metadata.
	Image  func() *fsm.Image
	Limits series.Limits
	// Interval is the shortest pause between two rounds. Default 5 s.
	Interval time.Duration
	Logger   hclog.Logger
}

// Sampler measures the lag of the groups that this broker coordinates.
type Sampler struct {
	cfg  Config
	last atomic.Pointer[sample]

	// Run owns the following.
	chooser series.Chooser[Key]
	leaders *Leaders
}

// sample is the result of a round. It is never changed.
type sample struct {
	// expires is when the next round is overdue, for example because a disk is stalled.
	expires time.Time
	parts   []part
}

// part holds the groups of one partition of the offsets topic. They move to another broker together.
type part struct {
	Report
	coordinated func() bool
}

// Report is the lag of a coordinator's groups.
type Report struct {
	// Topics lists what has its own series, and Other sums the rest.
	Topics []*Topic
	Other  Sum
	Counts series.Counts
}

// New returns a Sampler.
func New(cfg Config) *Sampler {
	cfg.Interval = cmp.Or(cfg.Interval, defaultInterval)
	return &Sampler{cfg: cfg, chooser: series.Chooser[Key]{Limits: cfg.Limits}, leaders: NewLeaders(cfg)}
}

// Report returns the result of the last round, without the groups that have moved to another broker since. It is empty
// if that round is too old. Report is safe for concurrent use, and the caller must not change the topics.
func (s *Sampler) Report() (all Report) {
	last := s.last.Load()
	if last == nil || time.Now().After(last.expires) {
		return all
	}
	for _, p := range last.parts {
		if !p.coordinated() {
			continue
		}
		all.Topics, all.Other = append(all.Topics, p.Topics...), all.Other.plus(p.Other)
		for detail, n := range p.Counts {
			all.Counts[detail] += n
		}
	}
	return all
}

// Run samples until ctx is done.
func (s *Sampler) Run(ctx context.Context) {
	for pause := s.cfg.Interval; sleep.For(ctx, pause); {
		pause = s.round(ctx)
	}
	s.leaders.Close()
}

// round takes one sample, and returns the pause before the next.
func (s *Sampler) round(ctx context.Context) time.Duration {
	progress, now := s.cfg.Progress(ctx), time.Now()
	img := s.cfg.Image() // it has every topic with an offset in progress
	var topics []*Topic
	byPart := make([][]*Topic, len(progress))
	for i, p := range progress {
		for _, g := range p.Groups {
			byPart[i] = append(byPart[i], topicsOf(img, g)...)
		}
		topics = append(topics, byPart[i]...)
	}
	s.choose(topics, now)
	ends := endsOf(topics)
	stretch := time.Duration(1 + lookupsOf(topics, ends)/lookupsPerInterval)
	pause, timeout := stretch*s.cfg.Interval, stretch*roundTimeout

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := s.leaders.askAll(ctx, img, ends); err != nil {
		s.cfg.Logger.Debug("cannot read the end offsets for consumer lag", "error", err)
	}

	next := &sample{expires: now.Add(2 * (pause + timeout))}
	for i, p := range progress {
		next.parts = append(next.parts, part{Report: reportOf(byPart[i], ends, now), coordinated: p.Coordinated})
	}
	s.last.Store(next)
	return pause
}

// choose sets the Detail of each topic. Among new groups, those with members come first.
func (s *Sampler) choose(topics []*Topic, now time.Time) {
	slices.SortFunc(topics, func(a, b *Topic) int {
		return cmp.Or(cmp.Compare(min(b.Members, 1), min(a.Members, 1)),
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	candidates := make([]series.Candidate[Key], len(topics))
	for i, t := range topics {
		idle := t.Members == 0 && now.Sub(time.UnixMilli(t.committedMs)) > idleAfter
		candidates[i] = series.Candidate[Key]{Key: t.Key, Partitions: len(t.Partitions), Idle: idle}
	}
	chosen := s.chooser.Choose(candidates)
	for _, t := range topics {
		t.Detail = chosen[t.Key]
	}
}

// lookupsOf estimates the cost of a round.
func lookupsOf(topics []*Topic, ends map[fsm.PartitionID]*end) int {
	offsets, lookups := 0, 0
	for _, t := range topics {
		offsets += len(t.Partitions)
	}
	for _, e := range ends {
		lookups += len(e.offsets)
	}
	return lookups + offsets/offsetsPerLookup
}

func reportOf(topics []*Topic, ends map[fsm.PartitionID]*end, now time.Time) (r Report) {
	for _, t := range topics {
		t.measure(ends, now)
		r.Counts[t.Detail]++
		if t.Detail == series.InOther {
			r.Other = r.Other.plus(t.Sum)
		} else {
			r.Topics = append(r.Topics, t)
		}
	}
	return r
}
