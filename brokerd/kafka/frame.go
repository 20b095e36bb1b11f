package kafka

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// firstFrameBytes is the initial size of a frame's buffer.
	firstFrameBytes = 4 << 10
	// A full buffer grows by the factor frameGrowth, or by largeFrameGrowth from 1 MiB. Larger factors copy less, but
	// give a client more memory for the bytes it has sent.
	frameGrowth, largeFrameGrowth = 16, 4
	// freeFrameBytes is the largest request that bypasses the budget, so that small requests never wait for large ones.
	freeFrameBytes = wire.FirstChunkBytes
	// clientTimeoutMax is the longest default request timeout of the common clients (librdkafka). A client has this
	// long for each paceBytes of a request, so a slow link that works with Kafka works here.
	clientTimeoutMax = time.Minute
	// While others wait for memory, a peer must read paceBytes of a response within each paceWindow.
	paceWindow = 10 * time.Second
	paceBytes  = slowestBytesPerSecond * int(paceWindow/time.Second)
	// A large frame may fall behind the minimum speed by at most slackMax while other frames wait for memory. A frame
	// that has waited for memory gets only slackMin, because a live client has filled the socket's buffer by then.
	slackMin, slackMax = 100 * time.Millisecond, time.Second
)

// frame holds the bytes of one request that follow the client id, and accounts for the request's memory. The
// connection's goroutine owns it, or the goroutine of a pipelined response.
type frame struct {
	bytes []byte
	// budget is the request's lane, and origin its client's key in it.
	budget *budget
	origin netip.Prefix
	// lease is nil as long as the request is small.
	lease *lease
	// decoded is the memory of the decoded request and its response. charged is the part of it that lease holds.
	decoded, charged int64
	// slack is how much longer the client may stall while others wait for the budget; see readPaced.
	slack time.Duration
	// buffers is the pool that the bytes return to. It is nil if the handler may retain parts of them.
	buffers *buffers
	// subject is set by the handler, and stays after a release.
	subject subject
}

// slowFrameError is returned when a client sends a request too slowly.
type slowFrameError struct {
	arrived, size int
}

// Error implements error.
func (e *slowFrameError) Error() string {
	return fmt.Sprintf("request stalled after %d of %d bytes; the minimum speed is %d KiB a minute, or %d KiB a second while memory is low",
		e.arrived, e.size, paceBytes>>10, slowestBytesPerSecond>>10)
}

func (f *frame) openLease() *lease {
	if f.lease == nil {
		f.lease = f.budget.open(f.origin)
	}
	return f.lease
}

// releaseBytes frees the buffer and its part of the lease. Pooled bytes must not be used afterwards.
func (f *frame) releaseBytes() {
	if f.buffers != nil && f.bytes != nil {
		f.buffers.put(f.bytes)
	}
	f.bytes = nil
	if f.lease != nil {
		f.lease.shrinkTo(f.charged)
	}
	if f.charged == 0 {
		f.lease = nil
	}
}

// release frees all memory of the request. It is safe to call twice.
func (f *frame) release() {
	f.decoded, f.charged = 0, 0
	f.releaseBytes()
}

// readFrame reads size bytes. The buffer grows as data arrives, so announcing a large frame costs little memory.
func (c *conn) readFrame(ctx context.Context, req request, size int) (_ *frame, err error) {
	f := &frame{budget: c.laneOf(req, size), origin: c.origin, slack: slackMax}
	if req.api.carriesRecords {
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
			if err := c.extend(ctx, f, size); err != nil {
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
func (c *conn) extend(ctx context.Context, f *frame, size int) error {
	growth := frameGrowth
	if len(f.bytes) >= 1<<20 {
		growth = largeFrameGrowth
	}
	n := max(firstFrameBytes, growth*len(f.bytes))
	if n >= size || n > freeFrameBytes && 2*n > size { // another step would briefly hold the frame nearly twice
		n = size
	}
	if f.buffers != nil {
		n = f.buffers.capacity(n)
	}
	if size > freeFrameBytes && n > firstFrameBytes {
		held := 0
		if f.lease != nil {
			held = cap(f.bytes)
		}
		f.openLease()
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
	err := c.readPaced(f, size, clientTimeoutMax, func() (bool, error) {
		_, err := c.br.Peek(1)
		return err == nil, err
	})
	if err != nil {
		return err
	}
	begun := time.Now()
	err = c.awaitMemory(ctx, f, n)
	f.slack = max(f.slack-time.Since(begun), slackMin)
	return err
}

// readPiece reads the next part of a frame. Each part has its own timeout, which enforces a minimum speed throughout.
// deadline, if not zero, limits the whole frame.
func (c *conn) readPiece(f *frame, size int, deadline time.Time) error {
	end := min(size, cap(f.bytes), len(f.bytes)+paceBytes)
	within := clientTimeoutMax
	if !deadline.IsZero() {
		within = min(within, time.Until(deadline))
	}
	read := func() (bool, error) {
		n, err := c.br.Read(f.bytes[len(f.bytes):end])
		f.bytes = f.bytes[:len(f.bytes)+n]
		return len(f.bytes) == end, err
	}
	if c.br.Buffered() >= size-len(f.bytes) { // the frame has arrived, so it needs no timeout
		_, err := read()
		return err
	}
	return c.readPaced(f, size, within, read)
}

// readPaced calls read until it reports done or the time is up. It gives up earlier if the frame has used up its slack
// while other frames wait for the budget. Otherwise each stalled client in the queue would hold memory for a whole
// minute, and a few hundred of them would block all large requests.
func (c *conn) readPaced(f *frame, size int, within time.Duration, read func() (done bool, err error)) error {
	for within > 0 {
		wait, begun, before := within, time.Now(), len(f.bytes)
		if f.lease != nil {
			wait = min(wait, max(f.slack, slackMin))
		}
		if err := c.expectBytes(wait); err != nil {
			return err
		}
		done, err := read()
		elapsed, earned := time.Since(begun), time.Duration(len(f.bytes)-before)*time.Second/slowestBytesPerSecond
		within, f.slack = within-elapsed, min(max(f.slack-elapsed+earned, 0), slackMax)
		if done {
			return nil
		}
		if err != nil && !isTimeout(err) {
			return readError(err)
		}
		if f.lease != nil && f.slack == 0 {
			if _, waiting := f.lease.budget.waitCount(); waiting {
				break
			}
		}
	}
	return &slowFrameError{arrived: len(f.bytes), size: size}
}
