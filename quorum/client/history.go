package client

import (
	"context"
	"io"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// History reads the history of the quorum node at addr and calls each for the events and gaps, oldest first. After an
// error the result is incomplete. A rejection is an *Error. It retries for a few seconds if the node is overloaded.
func (c *Client) History(ctx context.Context, addr string, req *quorumv1.HistoryRequest, each func(*quorumv1.HistoryResponse) error) (*quorumv1.HistoryEnd, error) {
	return retryOverloaded(ctx, func() (*quorumv1.HistoryEnd, error) { return c.history(ctx, addr, req, each) })
}

func (c *Client) history(ctx context.Context, addr string, req *quorumv1.HistoryRequest, each func(*quorumv1.HistoryResponse) error) (*quorumv1.HistoryEnd, error) {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	stream, err := quorumv1.NewHistoryServiceClient(conn).History(ctx, req)
	if err != nil {
		return nil, streamFailed("history", addr, err)
	}
	for {
		part, err := stream.Recv()
		if err != nil {
			return nil, streamFailed("history", addr, err)
		}
		if end := part.GetEnd(); end != nil {
			return end, nil
		}
		if err := each(part); err != nil {
			return nil, err
		}
	}
}

// ImageAsOf fetches and verifies the metadata as of an earlier time or offset from the quorum node at addr. It
// retries for a few seconds if the node is overloaded.
func (c *Client) ImageAsOf(ctx context.Context, addr string, at *quorumv1.AsOf) (*fsm.Image, error) {
	return retryOverloaded(ctx, func() (*fsm.Image, error) { return c.imageAsOf(ctx, addr, at) })
}

func (c *Client) imageAsOf(ctx context.Context, addr string, at *quorumv1.AsOf) (*fsm.Image, error) {
	r, w := io.Pipe()
	received := make(chan error, 1)
	go func() {
		_, err := c.saveSnapshot(ctx, addr, &quorumv1.SaveSnapshotRequest{AsOf: at}, w, nil)
		w.CloseWithError(err) // with a nil error the reader gets io.EOF
		received <- err
	}()
	img, err := fsm.ReadSnapshot(r)
	r.CloseWithError(err)
	if failed := <-received; failed != nil {
		return nil, failed
	}
	return img, err
}
