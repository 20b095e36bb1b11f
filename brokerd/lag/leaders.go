package lag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// Leaders asks the leaders of partitions for their ends. It is not safe for concurrent use.
type Leaders struct {
	cfg     Config
	leaders map[int32]*leader
}

// NewLeaders uses NodeID, Backlog, Connect and Copying of cfg.
func NewLeaders(cfg Config) *Leaders { return &Leaders{cfg: cfg, leaders: map[int32]*leader{}} }

// Close closes the connections.
func (s *Leaders) Close() { s.keepLeaders(nil) }

// HighWatermarks sets the value of each key, to -1 if it is unknown. The error is that of the first broker that failed.
func (s *Leaders) HighWatermarks(ctx context.Context, img *fsm.Image, highs map[fsm.PartitionID]int64) error {
	ends := map[fsm.PartitionID]*end{}
	for id := range highs {
		ends[id] = &end{id: id, high: -1}
		if topic, exists := img.Topic(id.Topic); exists {
			ends[id].topic = topic.Name()
		}
	}
	err := s.askAll(ctx, img, ends)
	for id, e := range ends {
		highs[id] = e.high
	}
	return err
}

// deniedPause is the pause after a broker has denied a request. Each attempt adds lines to its audit log.
const deniedPause = 10 * time.Minute

// leader is the connection to one process of another broker. One goroutine at a time uses it.
type leader struct {
	brokerEpoch int64
	// conn is nil before the first request and after an error.
	conn *wire.Conn
	// deniedAt is the time of the last denial.
	deniedAt time.Time
}

// askAll fills in the ends. It asks all brokers at once, so that a slow one does not use up the time of the others.
func (s *Leaders) askAll(ctx context.Context, img *fsm.Image, ends map[fsm.PartitionID]*end) error {
	byLeader := map[int32][]*end{}
	for id, e := range ends {
		if p, ok := img.Partition(id); ok && p.Leader != fsm.NoLeader {
			e.leaderEpoch, byLeader[p.Leader] = p.LeaderEpoch, append(byLeader[p.Leader], e)
		}
	}
	own := byLeader[s.cfg.NodeID]
	delete(byLeader, s.cfg.NodeID)
	epochs := map[int32]int64{}
	for id := range byLeader {
		if b, ok := img.Broker(id); ok {
			epochs[id] = b.Epoch
		}
	}
	s.keepLeaders(epochs)
	var asking errgroup.Group
	for id, l := range s.leaders {
		asking.Go(func() error {
			if err := s.ask(ctx, id, l, byLeader[id]); err != nil {
				return fmt.Errorf("broker %d: %w", id, err)
			}
			return nil
		})
	}
	for _, e := range own {
		if ctx.Err() != nil {
			break
		}
		high, timestamps, err := s.cfg.Backlog(e.id, e.leaderEpoch, e.offsets)
		if err == nil && (s.cfg.Copying == nil || s.cfg.Copying(e.id)) { // otherwise the lag is unknown
			e.high, e.timestamps = high, timestamps
		}
	}
	return asking.Wait()
}

// keepLeaders makes s.leaders match epochs, which maps brokers to their broker epochs. It closes all other connections.
func (s *Leaders) keepLeaders(epochs map[int32]int64) {
	for id, l := range s.leaders {
		if epoch, needed := epochs[id]; !needed || epoch != l.brokerEpoch {
			l.disconnect()
			delete(s.leaders, id)
		}
	}
	for id, epoch := range epochs {
		if s.leaders[id] == nil {
			s.leaders[id] = &leader{brokerEpoch: epoch}
		}
	}
}

func (l *leader) disconnect() {
	if l.conn != nil {
		_ = l.conn.Close() // no request is in flight
		l.conn = nil
	}
}

// ask sends the requests for one broker, one at a time. It stops at the first that fails.
func (s *Leaders) ask(ctx context.Context, broker int32, l *leader, ends []*end) error {
	if time.Since(l.deniedAt) < deniedPause {
		return kerr.TopicAuthorizationFailed
	}
	slices.SortFunc(ends, func(a, b *end) int { return cmp.Compare(a.topic, b.topic) })
	for len(ends) > 0 {
		reused := l.conn != nil
		if !reused {
			var err error
			if l.conn, err = s.cfg.Connect(ctx, broker); err != nil {
				return err
			}
		}
		req, n := requestFor(ends)
		if s.cfg.Copying != nil {
			req.UnknownTags.Set(tagMirror, []byte{1})
		}
		resp, err := l.conn.Request(ctx, req)
		if err != nil {
			if l.disconnect(); reused && ctx.Err() == nil {
				continue // the broker may have closed an idle connection
			}
			return err
		}
		if err := readResponse(resp, ends[:n]); err != nil {
			if errors.Is(err, kerr.TopicAuthorizationFailed) {
				l.deniedAt = time.Now()
			}
			return err
		}
		ends = ends[n:]
	}
	return nil
}
