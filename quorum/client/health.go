package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// HealthBytesMax limits the size of a health report (I20). The reports of 1,000 brokers then fit into one response.
const HealthBytesMax = 16 << 10

// ReportHealth sends a broker's report to every known quorum node. It only logs errors, because the caller repeats it.
func (c *Client) ReportHealth(ctx context.Context, req *quorumv1.ReportHealthRequest) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, addr := range c.addresses() {
		all.Go(func() {
			conn, err := c.pool.get(addr)
			if err == nil {
				_, err = quorumv1.NewHealthServiceClient(conn).ReportHealth(ctx, req)
			}
			if err != nil {
				c.cfg.Logger.Trace("health report failed", "address", addr, "error", err)
			}
		})
	}
	all.Wait()
}

// ListHealth returns the brokers' reports that the node at addr has.
func (c *Client) ListHealth(ctx context.Context, addr string) ([]*quorumv1.HealthReport, error) {
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	resp, err := quorumv1.NewHealthServiceClient(conn).ListHealth(ctx, &quorumv1.ListHealthRequest{})
	if err != nil {
		return nil, healthError(addr, err)
	}
	return resp.GetReports(), nil
}

// PublicImage returns [fsm.Image.Public] of the node at addr. asOf may be nil. It retries for a few seconds if the
// node is overloaded.
func (c *Client) PublicImage(ctx context.Context, addr string, asOf *quorumv1.AsOf) (*fsm.Image, error) {
	return retryOverloaded(ctx, func() (*fsm.Image, error) { return c.publicImage(ctx, addr, asOf) })
}

func (c *Client) publicImage(ctx context.Context, addr string, asOf *quorumv1.AsOf) (*fsm.Image, error) {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	stream, err := quorumv1.NewHealthServiceClient(conn).ReadMetadata(ctx, &quorumv1.ReadMetadataRequest{AsOf: asOf})
	if err != nil {
		return nil, healthError(addr, err)
	}
	in := &pieceReader{stream: stream}
	img, err := fsm.ReadSnapshot(io.LimitReader(in, maxSnapshotBytes))
	if in.err != nil && !errors.Is(in.err, io.EOF) {
		err = in.err
	}
	if err != nil {
		return nil, healthError(addr, err)
	}
	return img, nil
}

// pieceReader reads a ReadMetadata stream.
type pieceReader struct {
	stream quorumv1.HealthService_ReadMetadataClient
	rest   []byte
	// err has ended the stream.
	err error
}

// Read implements io.Reader.
func (r *pieceReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		var piece *quorumv1.ReadMetadataResponse
		piece, r.err = r.stream.Recv()
		r.rest = piece.GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func healthError(addr string, err error) error {
	if e := refusalOf(err); e != nil {
		return e
	}
	return fmt.Errorf("request to %s: %w", addr, err)
}
