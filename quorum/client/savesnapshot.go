package client

import (
	"context"
	"errors"
	"fmt"
	"io"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// SavedSnapshot describes a snapshot that a node sends.
type SavedSnapshot = quorumv1.SaveSnapshotBegin

// SaveSnapshot downloads a snapshot from any quorum node and writes it to w without verifying it. If begun is not nil,
// it is called before the first write. After an error the output is incomplete. A rejection is an *Error.
func (c *Client) SaveSnapshot(ctx context.Context, addr string, w io.Writer, begun func(*SavedSnapshot)) (*SavedSnapshot, error) {
	return c.saveSnapshot(ctx, addr, &quorumv1.SaveSnapshotRequest{}, w, begun)
}

func (c *Client) saveSnapshot(ctx context.Context, addr string, req *quorumv1.SaveSnapshotRequest, w io.Writer, begun func(*SavedSnapshot)) (*SavedSnapshot, error) {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	stream, err := quorumv1.NewQuorumServiceClient(conn).SaveSnapshot(ctx, req)
	if err != nil {
		return nil, streamFailed("snapshot", addr, err)
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, streamFailed("snapshot", addr, err)
	}
	begin := first.GetBegin()
	if begin == nil {
		return nil, fmt.Errorf("%s: protocol error: the snapshot stream does not start with a header", addr)
	}
	if begun != nil {
		begun(begin)
	}
	return begin, receivePieces(addr, stream.Recv, w)
}

// receivePieces copies the chunks until the end message arrives.
func receivePieces(addr string, next func() (*quorumv1.SaveSnapshotResponse, error), w io.Writer) error {
	var arrived int64
	for {
		part, err := next()
		if err != nil {
			return streamFailed("snapshot", addr, err)
		}
		if end := part.GetEnd(); end != nil {
			if end.GetSizeBytes() != arrived {
				return fmt.Errorf("%s: expected a snapshot of %d bytes, received %d", addr, end.GetSizeBytes(), arrived)
			}
			return nil
		}
		data := part.GetData()
		if len(data) == 0 {
			return fmt.Errorf("%s: protocol error: unexpected message in the snapshot stream", addr)
		}
		if arrived += int64(len(data)); arrived > maxSnapshotBytes {
			return fmt.Errorf("%s: the snapshot has more than %d bytes", addr, int64(maxSnapshotBytes))
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
}

// streamFailed returns the error for a stream that ended early. what names its content.
func streamFailed(what, addr string, err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF // the end message is missing
	}
	if e := refusalOf(err); e != nil {
		return e
	}
	return fmt.Errorf("%s from %s: %w", what, addr, err)
}
