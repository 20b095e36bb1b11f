package lag

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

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

// askLeaders fills in the ends. It asks all brokers at once, so that a slow one does not use up the time of the others.
func (s *Sampler) askLeaders(ctx context.Context, img *fsm.Image, ends map[fsm.PartitionID]*end) {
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
	var asking sync.WaitGroup
	for id, l := range s.leaders {
		asking.Go(func() {
			if err := s.ask(ctx, id, l, byLeader[id]); err != nil {
				s.cfg.Logger.Debug("cannot read the end offsets for consumer lag", "broker", id, "error", err)
			}
		})
	}
	for _, e := range own {
		if ctx.Err() != nil {
			break
		}
		if high, timestamps, err := s.cfg.Backlog(e.id, e.leaderEpoch, e.offsets); err == nil { // otherwise the lag is unknown
			e.high, e.timestamps = high, timestamps
		}
	}
	asking.Wait()
}

// keepLeaders makes s.leaders match epochs, which maps brokers to their broker epochs. It closes all other connections.
func (s *Sampler) keepLeaders(epochs map[int32]int64) {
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
func (s *Sampler) ask(ctx context.Context, broker int32, l *leader, ends []*end) error {
	if time.Since(l.deniedAt) < deniedPause {
		return nil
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
