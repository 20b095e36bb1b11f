package history

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// DefaultBackfillInterval is the time between checks for holes. A check does no I/O.
	DefaultBackfillInterval = 2 * time.Second
	// fillRetryMin and fillRetryMax bound the exponential backoff for each hole.
	fillRetryMin = 5 * time.Second
	fillRetryMax = 10 * time.Minute
	// fillTimeout limits one download from one peer.
	fillTimeout = 5 * time.Minute
)

// Peer is another quorum node that may have missing entries.
type Peer struct {
	NodeID int32
	// Name identifies the node and its directory in log lines.
	Name string
	// Dial connects to the node. The caller closes the connection.
	Dial func(context.Context) (*grpc.ClientConn, error)
}

// BackfillConfig connects a Backfiller to its node.
type BackfillConfig struct {
	Recorder *Recorder
	// Interval is the time between checks for holes.
	Interval time.Duration
	// Fault returns why the node's image cannot be trusted, or nil.
	Fault func() error
	// Peers returns the other members of the quorum.
	Peers  func() []Peer
	Logger hclog.Logger
}

// Backfiller downloads the entries that are missing from a node's history from the other nodes. It runs in the
// background and stores no state: after a restart, the gaps between the segment files show the same holes.
type Backfiller struct {
	cfg BackfillConfig
	// refused counts responses that failed verification.
	refused atomic.Uint64

	// mu guards the following. It is not held across I/O.
	mu sync.Mutex
	// failures is keyed by Hole.From. Entries are deleted when their hole is gone.
	failures map[int64]fillFailure
}

// fillFailure holds the last error and the backoff of one hole.
type fillFailure struct {
	reason string
	pause  time.Duration
	due    time.Time
}

// NewBackfiller returns a Backfiller. Call Run to start it.
func NewBackfiller(cfg BackfillConfig) *Backfiller {
	return &Backfiller{cfg: cfg, failures: map[int64]fillFailure{}}
}

// Refused returns how many responses of peers failed verification.
func (f *Backfiller) Refused() uint64 { return f.refused.Load() }

// Run fills holes until ctx is done.
func (f *Backfiller) Run(ctx context.Context) {
	ticker := time.NewTicker(f.cfg.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			f.fillDue(ctx)
		}
	}
}

// fillDue tries to fill every hole whose backoff has expired.
func (f *Backfiller) fillDue(ctx context.Context) {
	for _, h := range f.due(f.cfg.Recorder.Log().Holes(), time.Now()) {
		err := f.attempt(ctx, h)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			f.cfg.Logger.Info("copied missing history entries from a peer",
				"first_metadata_offset", h.From, "last_metadata_offset", h.Next-1)
			continue
		}
		f.recordFailure(h, err)
	}
}

// due returns the holes to try now. It also drops the failures of holes that no longer exist.
func (f *Backfiller) due(holes []Hole, now time.Time) []Hole {
	f.mu.Lock()
	defer f.mu.Unlock()
	reports := make(map[int64]fillFailure, len(holes))
	var due []Hole
	for _, h := range holes {
		r, ok := f.failures[h.From]
		if ok {
			reports[h.From] = r
		}
		if !now.Before(r.due) {
			due = append(due, h)
		}
	}
	f.failures = reports
	return due
}

// recordFailure stores err and schedules the next attempt. It logs only when the error changes.
func (f *Backfiller) recordFailure(h Hole, err error) {
	f.mu.Lock()
	r := f.failures[h.From]
	changed := r.reason != err.Error()
	r.reason, r.pause = err.Error(), min(max(2*r.pause, fillRetryMin), fillRetryMax)
	r.due = time.Now().Add(r.pause)
	f.failures[h.From] = r
	f.mu.Unlock()
	if changed {
		f.cfg.Logger.Warn("could not copy missing history entries from peers", "first_metadata_offset", h.From,
			"last_metadata_offset", h.Next-1, "reason", err, "next_attempt", r.pause.String())
	}
}

// Reason explains to a user why the hole has not been filled.
func (f *Backfiller) Reason(h Hole) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r, ok := f.failures[h.From]; ok {
		return r.reason
	}
	return "backfill from the other quorum nodes has not finished yet"
}

// attempt first tries each peer alone, so that bad entries can be traced to one peer. It then tries all peers together,
// because each may have only a part of the range.
func (f *Backfiller) attempt(ctx context.Context, h Hole) error {
	if fault := f.cfg.Fault(); fault != nil {
		return fmt.Errorf("this node's metadata cannot be trusted: %w", fault)
	}
	peers := f.cfg.Peers()
	if len(peers) == 0 {
		return errors.New("the quorum has no other node to copy the entries from")
	}
	var problems []string
	for _, p := range peers {
		err := f.fillFrom(ctx, h, []Peer{p})
		if err == nil {
			return nil
		}
		problems = append(problems, fmt.Sprintf("node %d: %v", p.NodeID, err))
	}
	if len(peers) > 1 {
		if f.fillFrom(ctx, h, peers) == nil {
			return nil
		}
	}
	return fmt.Errorf("no other node has the entries: %s", strings.Join(problems, "; "))
}

// fillFrom downloads the hole's entries from the peers in turn. A mismatch discards the whole download, because any
// earlier entry may have caused it.
func (f *Backfiller) fillFrom(ctx context.Context, h Hole, peers []Peer) (err error) {
	g := &download{Backfiller: f, hole: h}
	defer func() { err = errors.Join(err, g.discard()) }()
	for last := int64(-1); !g.complete() && g.next() > last; {
		last = g.next()
		for _, p := range peers {
			if err = g.fetch(ctx, p); errors.Is(err, ErrMismatch) {
				return f.refuse(peers, err)
			}
			if g.complete() {
				break
			}
		}
	}
	if !g.complete() {
		return errors.Join(err, fmt.Errorf("metadata offset %d is no longer available", g.next()))
	}
	if err = g.fill.Verify(); errors.Is(err, ErrMismatch) {
		return f.refuse(peers, err)
	}
	if err != nil {
		return err
	}
	return f.cfg.Recorder.Install(ctx, g.fill)
}

// download is one attempt to fill a hole. It loads the images around the hole only when the first entries arrive, so an
// attempt is cheap if no peer has any.
type download struct {
	*Backfiller
	hole Hole
	fill *Fill // nil before the first piece
}

func (g *download) next() int64 {
	if g.fill == nil {
		return g.hole.From
	}
	return g.fill.Next()
}

func (g *download) complete() bool { return g.fill != nil && g.fill.Complete() }

func (g *download) discard() error {
	if g.fill == nil {
		return nil
	}
	return g.fill.Discard()
}

func (g *download) add(ctx context.Context, frame []byte) error {
	piece, err := PieceOf(frame)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	}
	if g.fill == nil {
		if g.fill, err = g.cfg.Recorder.Log().Fill(ctx, g.hole); err != nil {
			return err
		}
	}
	return g.fill.Add(piece)
}

// refuse counts and logs a response that does not match the local history.
func (f *Backfiller) refuse(peers []Peer, err error) error {
	f.refused.Add(1)
	names := make([]string, 0, len(peers))
	for _, p := range peers {
		names = append(names, p.Name)
	}
	f.cfg.Logger.Error("rejected history entries from peers", "peers", strings.Join(names, ", "), "error", err)
	return fmt.Errorf("refused: %w", err)
}

// fetch adds the entries that p has. The stream may end before the hole does, which is not an error.
func (g *download) fetch(ctx context.Context, p Peer) error {
	conn, err := p.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	stream, err := quorumv1.NewHistoryServiceClient(conn).Entries(ctx, &quorumv1.EntriesRequest{
		Lineage: g.hole.Lineage.Proto(), From: g.next(), Next: g.hole.Next,
	})
	if err != nil {
		return err
	}
	for !g.complete() {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errors.New(status.Convert(err).Message())
		}
		if err := g.add(ctx, part.GetFrame()); err != nil {
			return err
		}
	}
	return nil
}
