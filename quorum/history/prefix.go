package history

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// prefixAttemptsMax limits CopyPrefix to about half an hour at the default interval.
const prefixAttemptsMax = 10

// CopyPrefix copies the history that the peers have before the start of this node's. It is for a node that joined a
// running quorum, whose own history starts at the leader's snapshot. Without it, replacing all nodes would lose the
// history. The node's vote does not wait for the copy, because the history is only a diagnostic.
//
// It returns when no peer has older entries, after prefixAttemptsMax failures, or when ctx is done.
func (f *Backfiller) CopyPrefix(ctx context.Context) {
	var err error
	for failures := 0; failures < prefixAttemptsMax; {
		if !sleep.For(ctx, f.cfg.Interval<<failures) {
			return
		}
		if len(f.cfg.Recorder.Log().Spans()) == 0 || f.cfg.Fault() != nil {
			continue // there is no image to verify the entries against
		}
		err = nil
		for _, p := range f.cfg.Peers() {
			if failed := f.copyPrefixFrom(ctx, p); failed != nil {
				err = errors.Join(err, fmt.Errorf("node %d: %w", p.NodeID, failed))
			}
		}
		if err == nil {
			return
		}
		failures++
	}
	f.cfg.Logger.Warn("could not copy older history from all peers; the next start will try again", "error", err)
}

// copyPrefixFrom treats the range between the peer's oldest image and this node's as a hole. So the entries are
// verified in the same way.
func (f *Backfiller) copyPrefixFrom(ctx context.Context, p Peer) (err error) {
	l := f.cfg.Recorder.Log()
	spans := l.Spans()
	if len(spans) == 0 {
		return ErrNotKept
	}
	oldest, err := fetchOldestImage(ctx, p, spans[0].First)
	if err != nil || oldest == nil {
		return err
	}
	g := &download{Backfiller: f, hole: Hole{From: oldest.NextOffset(), Next: spans[0].First, Lineage: spans[0].Lineage}}
	// A peer's history is often close to the limit, so this node's own bytes do not count. Retention trims any excess.
	if g.fill, err = l.fillAfter(ctx, g.hole, oldest, l.o.MaxBytes); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.discard()) }()
	if err := g.fetch(ctx, p); err != nil {
		return err
	}
	if err := g.fill.Verify(); err != nil {
		return err
	}
	if err := f.cfg.Recorder.Install(ctx, g.fill); err != nil {
		return err
	}
	f.cfg.Logger.Info("copied older history from a peer",
		"first_metadata_offset", g.hole.From, "last_metadata_offset", g.hole.Next-1)
	return nil
}

// fetchOldestImage returns the image at which the peer's history starts, or nil unless it starts below the offset.
func fetchOldestImage(ctx context.Context, p Peer, below int64) (*fsm.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	conn, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// The response for an empty range has only the last message, which says where the history starts.
	events, err := quorumv1.NewHistoryServiceClient(conn).History(ctx, &quorumv1.HistoryRequest{Until: asOfOffset(-1)})
	if err != nil {
		return nil, err
	}
	last, err := events.Recv()
	first := last.GetEnd().GetFirstMetadataOffset()
	if err != nil || first >= min(below, last.GetEnd().GetNextMetadataOffset()) {
		return nil, err
	}
	parts, err := quorumv1.NewQuorumServiceClient(conn).SaveSnapshot(ctx,
		&quorumv1.SaveSnapshotRequest{AsOf: asOfOffset(first - 1)})
	if err != nil {
		return nil, err
	}
	return fsm.ReadSnapshot(&snapshotReader{parts: parts})
}

func asOfOffset(offset int64) *quorumv1.AsOf {
	return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}
}

// snapshotReader reads the data of a SaveSnapshot stream.
type snapshotReader struct {
	parts grpc.ServerStreamingClient[quorumv1.SaveSnapshotResponse]
	rest  []byte
}

var _ io.Reader = (*snapshotReader)(nil)

// Read skips the messages without data. The snapshot's own checksums detect a stream that ends early.
func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		part, err := r.parts.Recv()
		if err != nil {
			return 0, err
		}
		r.rest = part.GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
