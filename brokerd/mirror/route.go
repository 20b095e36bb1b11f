package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// routePause is the least time between two metadata requests. It lets the errors of one election gather.
const routePause = 20 * time.Millisecond

// router passes each partition to the fetcher of its leader on the source. A fetcher returns it after any error.
type router struct {
	cfg        *Config
	source     *source.Cluster
	partitions *partitionSet
	limiter    *rate.Limiter
	checkers   chan struct{}
	// wake signals new or returned partitions.
	wake chan struct{}

	// run owns fetchers, which is keyed by the source's broker id.
	fetchers map[int32]*fetcher
	fetching sync.WaitGroup

	mu sync.Mutex
	// mu guards passed, which has the partitions that belong to a fetcher.
	passed map[*partition]bool
}

func newRouter(m *mirror, record fsm.Mirror) *router {
	r := &router{
		cfg: m.cfg, source: m.source, partitions: m.partitions, wake: make(chan struct{}, 1),
		limiter: rate.NewLimiter(rate.Inf, responseBytesMax), fetchers: map[int32]*fetcher{}, passed: map[*partition]bool{},
		checkers: make(chan struct{}, checkersMax),
	}
	if n := record.BytesPerSecond; n > 0 {
		// Responses of a tenth of a second leave the disk and the network to the producers in between.
		r.limiter = rate.NewLimiter(rate.Limit(n), int(min(max(n/10, 1<<10), responseBytesMax)))
	}
	return r
}

// run routes until ctx is done, and waits for the fetchers.
func (r *router) run(ctx context.Context) {
	defer r.fetching.Wait()
	for _, p := range r.partitions.load() {
		p.retryAt = time.Time{} // the operator has changed the mirror
	}
	for {
		due, pause := r.due(time.Now())
		if len(due) > 0 {
			r.route(ctx, due)
			pause = 0
		}
		select {
		case <-r.wake:
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if !sleep.For(ctx, routePause) {
			return
		}
	}
}

// due returns the partitions to route now by topic, and the time until the next one.
func (r *router) due(now time.Time) (due map[string][]*partition, pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	due, pause = map[string][]*partition{}, time.Hour
	for _, p := range r.partitions.load() {
		switch {
		case r.passed[p]:
		case p.retryAt.After(now):
			pause = min(pause, p.retryAt.Sub(now))
		default:
			due[p.record.Topic] = append(due[p.record.Topic], p)
		}
	}
	return due, pause
}

func (r *router) route(ctx context.Context, due map[string][]*partition) {
	topics, failed := r.source.Topics(ctx, slices.Collect(maps.Keys(due)))
	brokers := r.source.Brokers()
	for name, partitions := range due {
		for _, p := range partitions {
			err := failed
			if err == nil {
				err = r.locate(p, topics[name], brokers)
			}
			if err == nil {
				r.pass(ctx, p)
			} else if ctx.Err() == nil {
				p.fail(err, failed != nil, time.Now())
			}
		}
	}
}

// locate finds a partition on both sides.
func (r *router) locate(p *partition, topic source.Topic, brokers []int32) (err error) {
	// A broker that is starting may not know the topic yet.
	const patience = 6
	if errors.Is(topic.Err, kerr.UnknownTopicOrPartition) && p.failures >= patience {
		return fmt.Errorf("%w: the topic was deleted there", errDeleted)
	}
	if err := p.locate(topic); err != nil {
		return err
	}
	if _, known := slices.BinarySearch(brokers, p.from.Leader); !known {
		return errors.New("the partition has no leader on the source")
	}
	if p.local, err = r.cfg.Replica(p.id); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	return nil
}

// pass gives a partition to its fetcher, and starts that if necessary.
func (r *router) pass(ctx context.Context, p *partition) {
	r.mu.Lock()
	r.passed[p] = true
	r.mu.Unlock()
	if f := r.fetchers[p.from.Leader]; f != nil && f.add(p) {
		return
	}
	maps.DeleteFunc(r.fetchers, func(_ int32, f *fetcher) bool { return f.hasEnded() })
	f := &fetcher{
		source: r.source, broker: p.from.Leader, limiter: r.limiter, plainBytesMax: r.cfg.PlainBytesMax,
		checkers: r.checkers, giveBack: r.takeBack, led: func() int { return len(r.partitions.load()) },
	}
	f.add(p)
	r.fetchers[f.broker] = f
	r.fetching.Go(func() { f.run(ctx) })
}

// takeBack is called by a fetcher that no longer uses p.
func (r *router) takeBack(p *partition) {
	r.mu.Lock()
	delete(r.passed, p)
	r.mu.Unlock()
	signal(r.wake)
}
