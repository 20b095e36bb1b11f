package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// openFollow calls Follow or FollowPublic.
func openFollow(ctx context.Context, service controllerv1.MetadataServiceClient, req *controllerv1.FollowRequest, public bool,
) (grpc.ServerStreamingClient[controllerv1.FollowResponse], error) {
	if !public {
		return service.Follow(ctx, req)
	}
	stream, err := service.FollowPublic(ctx, &controllerv1.FollowPublicRequest{Position: req})
	return publicStream{stream}, err
}

// publicStream unwraps the messages of FollowPublic.
type publicStream struct {
	grpc.ServerStreamingClient[controllerv1.FollowPublicResponse]
}

// Recv returns the next message.
func (s publicStream) Recv() (*controllerv1.FollowResponse, error) {
	m, err := s.ServerStreamingClient.Recv()
	return m.GetPart(), err
}

// Replay holds a range of metadata offsets, and the callbacks that receive it. They are as in [FollowConfig].
type Replay struct {
	// The range is [From, Next).
	From, Next int64
	Snapshot   func(*fsm.Image) error
	Entry      func(*controllerv1.EntryApplied) error
}

// ReplayPublic reads a range of the history of the node at addr, without its secrets. A snapshot precedes the first
// entry, and the first one after each gap. A rejection is an *Error.
func (c *Client) ReplayPublic(ctx context.Context, addr string, r Replay) error {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return err
	}
	stream, err := quorumv1.NewHistoryServiceClient(conn).ReplayPublic(ctx, &quorumv1.ReplayPublicRequest{From: r.From, Next: r.Next})
	if err != nil {
		return healthError(addr, err)
	}
	s := &source{addr: addr, followState: &followState{client: c, cfg: FollowConfig{Snapshot: r.Snapshot, Entry: r.Entry}, retryAfter: map[string]time.Time{}}}
	defer s.abortSnapshot()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && m.GetPart().GetBeat() == nil {
			err = s.handle(ctx, m.GetPart())
		}
		if err != nil {
			return healthError(addr, err)
		}
	}
}
