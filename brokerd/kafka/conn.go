package kafka

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/wire"
	"github.com/skiffmq/skiff/fsm/invariants"
)

const (
	// readBufferBytes is read ahead on a connection; small requests arrive in one system call.
	readBufferBytes = 4 << 10
	// watchDelay is how long a request may take before its peer is watched for having gone away.
	watchDelay = 20 * time.Millisecond
)

// errGone is returned when a connection ended in a way that nobody needs to read about: the peer closed it or fell silent,
// or we are stopping.
var errGone = errors.New("connection ended")

// unsupportedError is returned for a request that is not served: an unknown key, or a version out of range.
type unsupportedError struct {
	header wire.RequestHeader
}

// Error implements error.
func (e *unsupportedError) Error() string {
	return fmt.Sprintf("%s (key %d) version %d is not served", kmsg.NameForKey(e.header.Key), e.header.Key, e.header.Version)
}

// conn is one connection of a client. The goroutine that runs serve owns it and takes one request at a time: reads it,
// handles it, writes its answer. So answers leave in the order of the requests (I18), and an idempotent producer with
// several requests in flight is appended in order.
type conn struct {
	server   *Server
	nc       net.Conn
	listener string
	// address of the client, zero if it has none, and origin, which budgets know it by.
	address netip.Addr
	origin  netip.Prefix
	// br is lent to the watcher while a handler runs; see watch.
	br *bufio.Reader
	// trusted is set by the first good request; until then limits are tight.
	trusted bool
	// appliedOffset is the metadata offset that this broker had applied before the next request arrived; -1 before the server was open.
	appliedOffset int64
	// requestsRead and requestsHandled are used to check I18.
	requestsRead, requestsHandled uint64
	// records holds the records of the current Fetch response.
	records fetchMemory
	// session is nil unless the peer is a follower that has opened a fetch session.
	session *fetchSession
}

// request is a request as far as it is understood without its API.
type request struct {
	// sequence numbers the requests of a connection from 1.
	sequence uint64
	header   wire.RequestHeader
	// api is zero when the key is not served.
	api   servedAPI
	frame *frame
}

// newConn returns the connection on nc, which came in on the named listener.
func newConn(s *Server, nc net.Conn, listener string) *conn {
	address := addressOf(nc.RemoteAddr())
	return &conn{server: s, nc: nc, listener: listener, address: address, origin: originOf(address), br: bufio.NewReaderSize(nc, readBufferBytes)}
}

// serve handles requests until the connection ends, and returns why it ended.
func (c *conn) serve(ctx context.Context) error {
	defer c.closeSession()
	for {
		if c.br.Buffered() == 0 {
			c.appliedOffset = c.server.applied()
		}
		req, err := c.read(ctx)
		if err != nil {
			return err
		}
		answered, err := c.serveOne(ctx, req)
		if err != nil {
			return err
		}
		c.throttle(ctx, answered)
	}
}

// serveOne handles one request, and returns the answer that was sent; nil for none.
func (c *conn) serveOne(ctx context.Context, req request) (kmsg.Response, error) {
	defer req.frame.release()
	defer c.records.Release()
	resp, err := c.handle(ctx, req)
	if err != nil {
		return nil, err
	}
	c.trusted = true
	if invariants.Enabled {
		c.assertInOrder(req)
	}
	if resp == nil {
		return nil, nil
	}
	return resp, c.write(resp, req.header.CorrelationID)
}

// read reads the next request, and judges it before its body is read.
func (c *conn) read(ctx context.Context) (request, error) {
	size, header, err := c.readPrefix()
	if err != nil {
		return request{}, err
	}
	c.requestsRead++
	req := request{sequence: c.requestsRead, header: header, api: c.server.byKey[header.Key]}
	if err := c.admit(req, size); err != nil {
		return request{}, err
	}
	if req.frame, err = c.readFrame(ctx, req.api, size); err != nil {
		return request{}, err
	}
	if req.header, req.frame.body, err = wire.ParseRequestHeader(req.frame.bytes); err != nil {
		req.frame.release()
	}
	return req, err
}

// readPrefix waits for a frame and reads its size and the fixed part of its header.
func (c *conn) readPrefix() (int, wire.RequestHeader, error) {
	limits := c.server.limits
	idle := limits.IdleTimeout
	if !c.trusted {
		idle = limits.FirstRequestTimeout
	}
	if err := c.expectBytes(idle); err != nil {
		return 0, wire.RequestHeader{}, err
	}
	size, err := wire.ReadSize(c.br, limits.RequestBytesMax)
	if err != nil {
		return 0, wire.RequestHeader{}, readError(err)
	}
	if err := c.expectBytes(paceWindow); err != nil {
		return 0, wire.RequestHeader{}, err
	}
	if size < wire.RequestPrefixBytes {
		return 0, wire.RequestHeader{}, fmt.Errorf("%w: request of %d bytes", wire.ErrMalformed, size)
	}
	prefix, err := c.br.Peek(wire.RequestPrefixBytes)
	if err != nil {
		return 0, wire.RequestHeader{}, readError(err)
	}
	header, err := wire.ParsePrefix(prefix)
	return size, header, err
}

// expectBytes gives the peer some time to send, or all the time if within is negative. When the server drains it interrupts all reads with a deadline of its own:
// looked at in this order, that one is never lost.
func (c *conn) expectBytes(within time.Duration) error {
	deadline := time.Now().Add(within)
	if within < 0 {
		deadline = time.Time{}
	}
	if err := c.nc.SetReadDeadline(deadline); err != nil || c.server.draining.Err() != nil {
		return errGone
	}
	return nil
}

// admit judges a request by its key, its version and its size.
func (c *conn) admit(req request, size int) error {
	limits := c.server.limits
	if isUnknownApiVersions(req.header) {
		return wire.CheckSize(size, limits.FirstRequestBytesMax)
	}
	if req.api.api == nil || !req.api.served.Contains(req.header.Version) {
		return &unsupportedError{c.withClientID(req.header, size)}
	}
	switch {
	case req.api.carriesRecords:
		return nil // the frame is within RequestBytesMax
	case c.trusted || req.api.largeFirst:
		return wire.CheckSize(size, limits.SmallRequestBytesMax)
	default:
		return wire.CheckSize(size, limits.FirstRequestBytesMax)
	}
}

// withClientID completes the header of a request that is not going to be read, as far as its bytes are here already.
func (c *conn) withClientID(header wire.RequestHeader, size int) wire.RequestHeader {
	arrived, err := c.br.Peek(min(size, c.br.Buffered()))
	if err != nil {
		return header
	}
	if whole, _, err := wire.ParseRequestHeader(arrived); err == nil {
		return whole
	}
	return header
}

// handle decodes a request and has it answered.
func (c *conn) handle(ctx context.Context, req request) (kmsg.Response, error) {
	if isUnknownApiVersions(req.header) {
		return c.server.apiVersionsFallback(), nil
	}
	body := kmsg.RequestForKey(req.header.Key)
	body.SetVersion(req.header.Version)
	if err := c.server.decode(ctx, body, req.frame.body); err != nil {
		return nil, err
	}
	if req.api.detached {
		req.frame.release()
	}
	ctx, done := c.watch(ctx)
	defer done()
	if !req.api.early {
		if err := c.server.awaitOpen(ctx); err != nil {
			return nil, err
		}
	}
	if c.appliedOffset < 0 { // the broker was starting, and the request waited for that
		c.appliedOffset = c.server.applied()
	}
	begun := time.Now()
	defer func() { req.api.counters.observe(time.Since(begun)) }()
	return req.api.handle(ctx, c.server, &call{
		header: req.header, listener: c.listener, peer: c.peer(), server: c.server, appliedOffset: c.appliedOffset, frame: req.frame, conn: c,
	}, body)
}

// watch returns a context that ends when the peer goes away, and a function to call when the request has been handled.
//
// A request that takes longer than watchDelay has probably been parked. From then on the watcher waits for the next byte
// on the connection, without taking it: there is one, or the connection ended. With another request already waiting the end
// is not noticed; what is parked has a deadline of its own.
func (c *conn) watch(parent context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	_ = c.nc.SetReadDeadline(time.Time{}) // fails on a closed connection only, and the next read will tell
	watched := make(chan struct{})
	timer := time.AfterFunc(watchDelay, func() {
		defer close(watched)
		if _, err := c.br.Peek(1); err != nil && !isTimeout(err) {
			cancel()
		}
	})
	return ctx, func() {
		if !timer.Stop() {
			_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // wakes the watcher, which must give br back
			<-watched
		}
		cancel()
	}
}

// peer is the host:port of the client.
func (c *conn) peer() string { return c.nc.RemoteAddr().String() }

// addressOf returns the IP address of a peer. It is zero for connections that have none.
func addressOf(peer net.Addr) netip.Addr {
	at, err := netip.ParseAddrPort(peer.String())
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr().Unmap().WithZone("")
}

// originOf returns what budgets know a client by: its address, or the network of 64 bits of an IPv6 address, since a host can have
// all addresses of it.
func originOf(addr netip.Addr) netip.Prefix {
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	origin, _ := addr.Prefix(bits) // it is zero for the zero address
	return origin
}

// readError returns err as errGone unless it says that the peer broke the protocol.
func readError(err error) error {
	var size *wire.FrameSizeError
	if errors.As(err, &size) || errors.Is(err, wire.ErrMalformed) {
		return err
	}
	if errors.Is(err, io.EOF) {
		return errGone
	}
	return fmt.Errorf("%w: read: %w", errGone, err)
}

// isTimeout tells whether err is that of a deadline.
func isTimeout(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) && netErr.Timeout()
}
