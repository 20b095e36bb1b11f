package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/skiffmq/skiff/brokerd/wire"
)

const (
	// firstFrameBytes is the initial size of a frame's buffer.
	firstFrameBytes = 4 << 10
	// A full buffer grows by the factor frameGrowth, or by largeFrameGrowth from 1 MiB. Larger factors copy less, but
	// give a client more memory for the bytes it has sent.
	frameGrowth, largeFrameGrowth = 16, 4
	// freeFrameBytes is the largest request that bypasses the budget, so that small requests never wait for large ones.
	freeFrameBytes = wire.FirstChunkBytes
	// A peer must transfer paceBytes, or the rest of the frame, within each paceWindow.
	paceWindow = 10 * time.Second
	paceBytes  = slowestBytesPerSecond * int(paceWindow/time.Second)
)

// frame holds the raw bytes of one request. The connection's goroutine owns it.
type frame struct {
	bytes []byte
	// body is the part that follows the header.
	body []byte
	// lease is nil as long as the frame is small.
	lease *lease
	// buffers is the pool that the bytes return to. It is nil if the handler may retain parts of them.
	buffers *buffers
}

// slowFrameError is returned when a client sends a request too slowly.
type slowFrameError struct {
	arrived, size int
}

// Error implements error.
func (e *slowFrameError) Error() string {
	return fmt.Sprintf("request stalled after %d of %d bytes; the minimum speed is %d bytes per second", e.arrived, e.size, slowestBytesPerSecond)
}

// release frees the buffer and its budget. Pooled bytes must not be used afterwards. It is safe to call twice.
func (f *frame) release() {
	if f.buffers != nil && f.bytes != nil {
		f.buffers.put(f.bytes)
	}
	f.bytes, f.body = nil, nil
	if f.lease != nil {
		f.lease.release()
		f.lease = nil
	}
}

// readFrame reads a frame of size bytes. The buffer grows as data arrives, so announcing a large frame costs little
// memory.
func (c *conn) readFrame(ctx context.Context, api servedAPI, size int) (_ *frame, err error) {
	f := &frame{}
	if api.api != nil && api.carriesRecords {
		f.buffers = &c.server.buffers
	}
	defer func() {
		if err != nil {
			f.release()
		}
	}()
	var deadline time.Time // set once this frame is exempt from the budget, because others then wait for it
	for len(f.bytes) < size {
		if len(f.bytes) == cap(f.bytes) {
			if err := c.extend(ctx, f, api, size); err != nil {
				return nil, err
			}
			if f.lease != nil && deadline.IsZero() && f.lease.isExempt() {
				deadline = time.Now().Add(c.server.limits.TransferTimeout)
			}
		}
		if err := c.readPiece(f, size, deadline); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// extend grows a frame's buffer. Large frames first wait for the budget.
func (c *conn) extend(ctx context.Context, f *frame, api servedAPI, size int) error {
	growth := frameGrowth
	if len(f.bytes) >= 1<<20 {
		growth = largeFrameGrowth
	}
	n := min(size, max(firstFrameBytes, growth*len(f.bytes)))
	if f.buffers != nil {
		n = f.buffers.capacity(n)
	}
	if size > freeFrameBytes && n > firstFrameBytes {
		held := 0
		if f.lease == nil {
			f.lease = c.server.budgetOf(api).open(c.origin)
		} else {
			held = cap(f.bytes)
		}
		if err := c.acquireBudget(ctx, f, int64(n-held), size); err != nil {
			return err
		}
	}
	if f.buffers == nil {
		f.bytes = append(make([]byte, 0, n), f.bytes...)
		return nil
	}
	small := f.bytes
	f.bytes = append(f.buffers.get(n), small...)
	f.buffers.put(small)
	return nil
}

// acquireBudget acquires n more bytes for a frame, waiting at most TransferTimeout. It first waits for more data from
// the client, so that stalled clients time out in parallel instead of queuing for the budget.
func (c *conn) acquireBudget(ctx context.Context, f *frame, n int64, size int) error {
	if err := c.expectBytes(paceWindow); err != nil {
		return err
	}
	if _, err := c.br.Peek(1); err != nil {
		return c.slowOr(err, f, size)
	}
	within := c.server.limits.TransferTimeout
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	err := f.lease.grow(ctx, n)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no memory for a request of %d bytes within %s: too many large requests are in flight", size, within)
	default:
		return errGone
	}
}

// slowOr converts a read timeout within a frame to a slowFrameError, and passes other errors to readError.
func (c *conn) slowOr(err error, f *frame, size int) error {
	if isTimeout(err) && c.server.draining.Err() == nil {
		return &slowFrameError{arrived: len(f.bytes), size: size}
	}
	return readError(err)
}

// readPiece reads the next part of a frame. Each part has its own timeout, which enforces a minimum speed throughout.
// deadline, if not zero, limits the whole frame.
func (c *conn) readPiece(f *frame, size int, deadline time.Time) error {
	begin := len(f.bytes)
	end := min(size, cap(f.bytes), begin+paceBytes)
	within := paceWindow
	if !deadline.IsZero() {
		within = min(within, max(time.Until(deadline), 0)) // a negative duration would mean no deadline
	}
	if err := c.expectBytes(within); err != nil {
		return err
	}
	n, err := io.ReadFull(c.br, f.bytes[begin:end])
	f.bytes = f.bytes[:begin+n]
	if err != nil {
		return c.slowOr(err, f, size)
	}
	return nil
}
