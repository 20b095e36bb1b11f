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

// Pace and bounds of filling holes (I20).
const (
	// DefaultBackfillInterval is how often somebody looks for holes; that costs no I/O.
	DefaultBackfillInterval = 2 * time.Second
	// fillRetryMin and fillRetryMax bound the pause between two attempts at one hole; it doubles.
	fillRetryMin = 5 * time.Second
	fillRetryMax = 10 * time.Minute
	// fillTimeout bounds what one peer is asked in one go.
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

// Backfiller fills the holes of a node's history from its peers, in a goroutine of its own: nothing waits for it. A hole is
// found again after a restart, because it is what is between two files.
type Backfiller struct {
	cfg BackfillConfig
	// refused counts the answers that were not the entries that are missing.
	refused atomic.Uint64

	// mu guards the following. It is not held across I/O.
	mu sync.Mutex
	// failures by Hole.From. Invariant: of holes that exist only.
	failures map[int64]fillFailure
}

// fillFailure is what became of the attempts at a hole.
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

// Run looks for holes until the member stops.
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

// fillDue attempts every hole whose time has come.
func (f *Backfiller) fillDue(ctx context.Context) {
	for _, h := range f.due(f.cfg.Recorder.Log().Holes(), time.Now()) {
		err := f.attempt(ctx, h)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			f.cfg.Logger.Info("filled a hole of the history", "from", h.From, "to", h.Next-1)
			continue
		}
		f.recordFailure(h, err)
	}
}

// due returns the holes to attempt now, and forgets what was said of those that are gone.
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

// recordFailure keeps why a hole is still there, and when it is attempted again.
func (f *Backfiller) recordFailure(h Hole, err error) {
	f.mu.Lock()
	r := f.failures[h.From]
	news := r.reason != err.Error()
	r.reason, r.pause = err.Error(), min(max(2*r.pause, fillRetryMin), fillRetryMax)
	r.due = time.Now().Add(r.pause)
	f.failures[h.From] = r
	f.mu.Unlock()
	if news {
		f.cfg.Logger.Warn("a hole of the history stays", "from", h.From, "to", h.Next-1, "reason", err, "next_attempt", r.pause.String())
	}
}

// Reason why a hole is there.
func (f *Backfiller) Reason(h Hole) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r, ok := f.failures[h.From]; ok {
		return r.reason
	}
	return "the other quorum nodes are about to be asked for them"
}

// attempt asks each peer alone for all that is missing, and at last all of them together: then each may give a part.
func (f *Backfiller) attempt(ctx context.Context, h Hole) error {
	if fault := f.cfg.Fault(); fault != nil {
		return fmt.Errorf("this node's image is not to be trusted: %w", fault)
	}
	peers := f.cfg.Peers()
	if len(peers) == 0 {
		return errors.New("this quorum has no other node that could have them")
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
	return fmt.Errorf("no other node has them: %s", strings.Join(problems, "; "))
}

// fillFrom fills a hole with what peers have, in turn. Entries that are false spoil all that was gathered: which of several
// peers they came from cannot be told.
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
		return errors.Join(err, fmt.Errorf("it has metadata offset %d no more", g.next()))
	}
	if err = g.fill.Verify(); errors.Is(err, ErrMismatch) {
		return f.refuse(peers, err)
	}
	if err != nil {
		return err
	}
	return f.cfg.Recorder.Install(ctx, g.fill)
}

// download is one attempt at a hole. The images on both sides of it are read when the first entries come: where nobody has any,
// an attempt costs a question.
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

// refuse says loudly that a peer's history is not this lineage's.
func (f *Backfiller) refuse(peers []Peer, err error) error {
	f.refused.Add(1)
	names := make([]string, 0, len(peers))
	for _, p := range peers {
		names = append(names, p.Name)
	}
	f.cfg.Logger.Error("entries for the history were refused", "from", strings.Join(names, ", "), "error", err)
	return fmt.Errorf("refused: %w", err)
}

// fetch adds the entries that a peer has. An answer that ends early is no error: the peer has no more.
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
