package mirror

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// mirror is this broker's share of one Mirror record.
type mirror struct {
	cfg             *Config
	name, clusterID string
	image           func() *fsm.Image
	stop            context.CancelFunc
	logger          hclog.Logger
	source          *source.Cluster
	// partitions are the led ones. They outlive a change of the record, so that a stopped one stays stopped.
	partitions *partitionSet
	reporter   *reporter
	seen       *seenGroups
	// changed signals a new image that concerns mirrors.
	changed chan struct{}
}

func newMirror(cfg *Config, record fsm.Mirror, image func() *fsm.Image, stop context.CancelFunc) *mirror {
	m := &mirror{
		cfg: cfg, name: record.Name, clusterID: record.SourceClusterID, image: image, stop: stop,
		logger: cfg.Logger.With("mirror", record.Name), partitions: &partitionSet{}, changed: make(chan struct{}, 1),
		seen: &seenGroups{groups: map[string]*seenGroup{}},
	}
	m.source = source.New(source.Config{
		ClusterID: m.clusterID, ClientID: fmt.Sprintf("skiff-mirror-%s-%d", m.name, cfg.NodeID),
		Dial: cfg.Dial, Memory: cfg.Memory, OwnResponseBytes: smallResponseBytes, Settings: func() (source.Settings, error) {
			if cfg.Source == nil {
				return source.Settings{}, errors.New("mirror.config.dir is not set on this broker")
			}
			return cfg.Source(m.name)
		},
	})
	m.reporter = &reporter{name: m.name, logger: m.logger, partitions: m.partitions, contact: m.source.Contact}
	return m
}

func (m *mirror) notify() { signal(m.changed) }

// signal wakes the receiver of a channel with one slot.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// run follows the metadata until ctx is done. It restarts the copying whenever the Mirror record changes.
func (m *mirror) run(ctx context.Context) {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() { m.reporter.run(ctx) })
	for ctx.Err() == nil {
		record, _ := m.image().Mirror(m.name)
		m.runRecord(ctx, record)
	}
}

// runRecord copies with the values of one record, and returns when that has changed.
func (m *mirror) runRecord(ctx context.Context, record fsm.Mirror) {
	var copying sync.WaitGroup
	copyCtx, cancel := context.WithCancel(ctx)
	defer m.source.Close()
	defer copying.Wait()
	defer cancel()
	m.reporter.reset()
	m.partitions.update(m.image(), m.name, m.cfg.NodeID)
	router := newRouter(m, record)
	// The controller has checked the patterns.
	if selector, err := record.Selector(); err == nil && record.Name != "" && !record.Paused {
		topics := &topicFollower{cfg: m.cfg, record: record, selector: selector, source: m.source, image: m.image}
		copying.Go(func() { router.run(copyCtx) })
		copying.Go(func() { m.repeat(copyCtx, "topics", m.cfg.TopicsInterval, topics.round) })
		if record.Groups != "" {
			copying.Go(func() { m.copyGroups(copyCtx, selector) })
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.changed:
		}
		img := m.image()
		if now, _ := img.Mirror(m.name); now != record {
			return
		}
		m.partitions.update(img, m.name, m.cfg.NodeID)
		signal(router.wake)
	}
}

func (m *mirror) copyGroups(ctx context.Context, selector fsm.MirrorSelector) {
	groups := &groupCopier{
		cfg: m.cfg, name: m.name, selector: selector, source: m.source, image: m.image,
		leaders: lag.NewLeaders(m.cfg.Groups.Leaders), seen: m.seen,
	}
	defer groups.leaders.Close()
	m.repeat(ctx, "groups", m.cfg.GroupsInterval, groups.round)
}

// repeat calls round until ctx is done, and reports the problems of the last call. After an error it retries sooner.
func (m *mirror) repeat(ctx context.Context, task string, interval time.Duration,
	round func(context.Context) ([]problem, error),
) {
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		problems, err := round(ctx)
		if pause = interval; err != nil {
			pause, problems = min(interval, 2*retryPause), append(problems, problemOf(err))
		}
		if ctx.Err() == nil {
			m.reporter.set(task, problems)
		}
	}
}
