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
	// firstFrameBytes is the memory for a frame of which only the header has arrived.
	firstFrameBytes = 4 << 10
	// frameGrowth is how many times the bytes that have arrived a buffer may be, and largeFrameGrowth the same once 1 MiB is there. A
	// larger factor copies less.
	frameGrowth, largeFrameGrowth = 16, 4
	// freeFrameBytes is the largest request that takes nothing from the budget. So small requests never wait for large ones.
	freeFrameBytes = wire.FirstChunkBytes
	// paceWindow is the time in which the next slowestBytesPerSecond * paceWindow bytes of a frame must arrive, or its rest.
	paceWindow = 10 * time.Second
	paceBytes  = slowestBytesPerSecond * int(paceWindow/time.Second)
)

// frame is the bytes of one request and what they take from a budget. The goroutine of the connection owns it.
type frame struct {
	bytes []byte
	// body is the part that follows the header.
	body []byte
	// lease is nil as long as the frame is small.
	lease *lease
	// buffers gets the bytes back. It is nil where a handler may keep parts of them.
	buffers *buffers
}

// slowFrameError ends a connection whose client sends a request too slowly.
type slowFrameError struct {
	arrived, size int
}

// Error implements error.
func (e *slowFrameError) Error() string {
	return fmt.Sprintf("%d of %d bytes of a request arrived, and then less than %d bytes a second", e.arrived, e.size, slowestBytesPerSecond)
}

// release frees the bytes and what they take from the budget. Nothing may use them afterwards. A second call does nothing.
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

// readFrame reads a frame of size bytes. Its memory follows what has arrived: a client that announces much and sends little
// costs little.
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
	var deadline time.Time // of others, while this frame exceeds the budget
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

// extend makes the buffer of a frame larger. It waits for room in the budget, except for what every frame may have.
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

// acquireBudget takes n bytes more for a frame. Only a client that has sent more can wait for room, and it waits no longer than clients
// wait for an answer: what silent clients have begun is free again within seconds, all of it at once.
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
		return fmt.Errorf("no room for a request of %d bytes within %s: too many large requests are in flight", size, within)
	default:
		return errGone
	}
}

// slowOr returns the error of a read in the middle of a frame. A deadline that has passed means that the client is too slow.
func (c *conn) slowOr(err error, f *frame, size int) error {
	if isTimeout(err) && c.server.draining.Err() == nil {
		return &slowFrameError{arrived: len(f.bytes), size: size}
	}
	return readError(err)
}

// readPiece reads the next part of a frame. Each part has its own deadline, so that a client has to keep a least speed all the time;
// the frame as a whole has to be here by the time of deadline, if that is set.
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
