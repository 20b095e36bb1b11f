package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/invariants"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// readBufferBytes is the size of the read buffer, so that a small request needs one system call.
	readBufferBytes = 4 << 10
	// watchDelay is how long a handler runs before the server starts watching for a disconnect.
	watchDelay = 20 * time.Millisecond
	// shortIdleTimeout is the idle timeout below which it also closes the connections of working clients.
	shortIdleTimeout = 30 * time.Second
)

// errGone marks the normal end of a connection: a disconnect, an idle timeout or a shutdown. It is not logged as a
// warning.
var errGone = errors.New("connection ended")

// unsupportedError is returned for an unknown API key or version.
type unsupportedError struct {
	header wire.RequestHeader
}

// Error implements error.
func (e *unsupportedError) Error() string {
	return fmt.Sprintf("%s (key %d) version %d is not supported",
		kmsg.NameForKey(e.header.Key), e.header.Key, e.header.Version)
}

// conn is a client connection. One goroutine owns it, and reads and handles one request at a time, so batches are
// appended in order. Responses are in request order too (I18); see pipeline.
type conn struct {
	server *Server
	// nc is the socket, for deadlines and for closing it. Data goes through br and send, which add TLS.
	nc       net.Conn
	listener string
	// peer is the host:port of the client.
	peer string
	// number counts the server's connections from 1, in the order in which it accepted them (I28).
	number uint64
	// sentAfter is machine.Call.SentAfter for the next request.
	sentAfter time.Time
	identity
	// security is nil on a PLAINTEXT listener. tls is set after the handshake, and writes to tlsSocket.
	security  *securedListener
	tls       *tlsfiles.Conn
	tlsSocket *tlsSocket
	sasl      saslSession
	// authenticationTimer runs until the connection has authenticated.
	authenticationTimer *time.Timer
	// address is the client's IP address, if it has one. origin is its key in budgets; see originOf.
	address netip.Addr
	origin  netip.Prefix
	// br buffers reads from the connection. While a handler runs, only the goroutine started by watch may use it.
	br *bufio.Reader
	// watcher starts that goroutine, which sends to watched at its end.
	watcher *time.Timer
	watched chan struct{}
	// polling is the context of long polls. It ends with the connection, or when shutdown begins.
	polling context.Context //nolint:containedctx // it lives as long as the connection
	// produced is set by the first Produce request with a quota; see awaitQuotas.
	produced bool
	// resets is set while closing the connection sends a TCP reset; see resetOnClose.
	resets bool
	// reached is set once the client has sent more than bootstrap requests; see unreachableHint.
	reached bool
	// discovered is set once the client has asked for metadata; see checkOutdated.
	discovered bool
	// appliedOffset is the broker's metadata offset, read before the next request arrives. It is -1 if the server was
	// not open at that time.
	appliedOffset int64
	// requestsRead and requestsHandled are used to check I18.
	requestsRead, requestsHandled uint64
	// records holds the records of the current Fetch response.
	records responseRecords
	// lastRegions are verified when the connection ends.
	lastRegions replica.LastRegions
	// fetching is zero unless the current request is a Fetch that reads partitions.
	fetching fetchTiming
	// session is nil unless the peer has opened a fetch session.
	session *fetchSession
	// usage is what the current request counts against quotas.
	usage quotaUsage
	// complete is set by a handler whose response must wait for replication. It waits, and then fills in the response.
	complete func(context.Context)
	pipeline pipeline
}

// request is a request whose body has not been decoded yet.
type request struct {
	// sequence numbers the requests of a connection from 1.
	sequence uint64
	header   wire.RequestHeader
	// api is zero for an unknown key.
	api   servedAPI
	frame *frame
}

func (r request) isProduce() bool { return r.header.Key == kmsg.Produce.Int16() }

func newConn(s *Server, nc net.Conn, listener string) *conn {
	if tcp, ok := nc.(*net.TCPConn); ok && s.limits.SendBufferBytes > 0 {
		if err := tcp.SetWriteBuffer(s.limits.SendBufferBytes); err != nil {
			s.limited.Warn("cannot apply socket.send.buffer.bytes", "bytes", s.limits.SendBufferBytes, "error", err)
		}
	}
	address := addressOf(nc.RemoteAddr())
	return &conn{
		server: s, nc: nc, listener: listener, number: s.accepted.Add(1),
		identity: identity{principal: anonymous}, security: s.secured[listener],
		peer: nc.RemoteAddr().String(), address: address,
		origin: originOf(address), br: bufio.NewReaderSize(nc, readBufferBytes),
		sentAfter: time.Now(),
	}
}

// serve handles requests until the connection ends, and returns why it ended.
func (c *conn) serve(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.pipeline.cancel = cancel
	polling, endPolling := c.server.untilDraining(ctx)
	defer endPolling()
	c.polling = polling
	defer func() { c.endPipeline(err) }()
	defer c.closeSession()
	defer c.lastRegions.Verify()
	if err := c.handshake(ctx); err != nil {
		return err
	}
	for {
		if err := c.continueSASL(ctx); err != nil {
			return err
		}
		if c.br.Buffered() == 0 {
			c.appliedOffset = c.server.applied()
		}
		req, err := c.read(ctx)
		if err != nil {
			return err
		}
		pause, err := c.serveOne(ctx, req)
		if err != nil {
			c.server.quotas.leavePause(c.usage.byteRate)
			return err
		}
		c.throttle(ctx, pause)
	}
}

// serveOne handles one request and returns the throttle time of its response.
func (c *conn) serveOne(ctx context.Context, req request) (time.Duration, error) {
	pipelined := false
	defer func() {
		if !pipelined {
			req.frame.release()
		}
	}()
	if !req.isProduce() { // pending responses read c.records
		defer c.records.Release()
	}
	begun := time.Now()
	resp, err := c.handle(ctx, req)
	c.reportUnanswered(ctx, req, begun)
	pause := c.endUsage(resp)
	if err != nil {
		return 0, err
	}
	if complete := c.complete; complete != nil {
		c.complete, pipelined = nil, true
		c.respondLater(func() error {
			defer req.frame.release()
			complete(ctx)
			c.reportUnanswered(ctx, req, begun)
			req.api.counters.observe(time.Since(begun))
			return c.respond(req, resp)
		})
		return pause, nil
	}
	c.pipeline.drainTo(0)
	return pause, c.respond(req, resp)
}

// respond sends the response to req, unless it is nil.
func (c *conn) respond(req request, resp kmsg.Response) error {
	if invariants.Enabled {
		c.assertInOrder(req)
	}
	if resp == nil {
		return nil
	}
	if req.api.counters.errors.observe(resp) {
		c.reportErrors(req.header, req.frame.subject, resp)
	}
	if req.header.Key != kmsg.ApiVersions.Int16() {
		c.resetOnClose(false)
	}
	// Do not use resp after the write.
	// It is several times larger than its encoding, and a slow client would keep it alive.
	return c.write(req, resp)
}

// read reads the next request. It checks the key, version and size before it reads the body.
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
	if req.header, size, err = c.readHeader(size); err != nil {
		return request{}, err
	}
	// Wait for earlier responses and for the quotas before the frame takes memory.
	if req.isProduce() {
		c.pipeline.drainTo(pipelineDepth - 1)
	} else {
		c.pipeline.drainTo(0)
	}
	c.beginUsage(req, size)
	if req.frame, err = c.readFrame(ctx, req, size); err != nil {
		c.cancelUsage()
	}
	return req, err
}

// readHeader reads a frame of size bytes up to the end of its client id. It also returns how many bytes remain.
func (c *conn) readHeader(size int) (_ wire.RequestHeader, remaining int, _ error) {
	const fixed = wire.RequestPrefixBytes + 2
	start, err := c.br.Peek(min(size, fixed))
	if err != nil {
		return wire.RequestHeader{}, 0, readError(err)
	}
	n := len(start)
	if n == fixed {
		n = min(size, fixed+max(0, int(int16(binary.BigEndian.Uint16(start[wire.RequestPrefixBytes:])))))
	}
	encoded := make([]byte, n)
	if _, err := io.ReadFull(c.br, encoded); err != nil {
		return wire.RequestHeader{}, 0, readError(err)
	}
	header, _, err := wire.ParseRequestHeader(encoded)
	return header, size - n, err
}

// readPrefix waits for a frame and reads its size and the fixed part of its header.
func (c *conn) readPrefix() (int, wire.RequestHeader, error) {
	limits := c.server.limits
	if err := c.awaitRequest(limits.IdleTimeout); err != nil {
		return 0, wire.RequestHeader{}, err
	}
	size, err := wire.ReadSize(c.br, limits.RequestBytesMax)
	if err != nil {
		return 0, wire.RequestHeader{}, readError(err)
	}
	if c.br.Buffered() < size {
		if err := c.expectBytes(clientTimeoutMax); err != nil {
			return 0, wire.RequestHeader{}, err
		}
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

// awaitRequest waits for the first byte of a request. A client that waits for a response is not idle, so the timeout
// starts once more after pipelined responses.
func (c *conn) awaitRequest(idle time.Duration) error {
	for {
		if err := c.expectBytes(idle); err != nil {
			return err
		}
		_, err := c.br.Peek(1)
		if err == nil {
			return nil
		}
		if !isTimeout(err) || len(c.pipeline.pending) == 0 {
			if isTimeout(err) && c.requestsRead > 0 && idle < shortIdleTimeout && c.server.draining.Err() == nil {
				c.refuse("connection closed after a short connections.max.idle.ms",
					"limit", idle, "fix", "raise connections.max.idle.ms")
			}
			return readError(err)
		}
		c.pipeline.drainTo(0)
	}
}

// expectBytes sets the read deadline; a negative duration clears it. It checks for shutdown afterwards, because it may
// have overwritten the deadline with which Shutdown interrupts reads.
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

// admit checks a request's key, version and size.
func (c *conn) admit(req request, size int) error {
	if err := c.admitSASL(req.header, size); err != nil {
		return err
	}
	if isUnknownApiVersions(req.header) {
		return wire.CheckSize(size, freeFrameBytes)
	}
	if req.api.api == nil || !req.api.served.Contains(req.header.Version) {
		return &unsupportedError{c.withClientID(req.header, size)}
	}
	if req.api.carriesRecords {
		return nil // readPrefix has checked RequestBytesMax
	}
	return wire.CheckSize(size, c.server.limits.SmallRequestBytesMax)
}

// withClientID adds the client id to the header of a rejected request, for the log. It uses only buffered bytes.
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

// handle decodes a request and calls its handler.
func (c *conn) handle(ctx context.Context, req request) (kmsg.Response, error) {
	if isUnknownApiVersions(req.header) {
		return c.server.apiVersionsFallback(), nil
	}
	if err := c.checkOutdated(req); err != nil {
		return nil, err
	}
	body, items, err := c.decode(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.api.detached {
		req.frame.releaseBytes()
	}
	c.watch()
	defer c.endWatch()
	if !req.api.early || hasNoResponse(body) {
		if err := c.server.awaitOpen(ctx); err != nil {
			return nil, err
		}
	}
	if req.api.alters && c.abandoned() {
		return nil, fmt.Errorf("%s request dropped: the client has already disconnected", kmsg.NameForKey(req.header.Key))
	}
	if c.appliedOffset < 0 { // the request arrived before the server was open
		c.appliedOffset = c.server.applied()
	}
	c.checkReachable(body)
	if req.api.serial {
		endTurn, err := c.server.awaitSerialTurn(ctx)
		if err != nil {
			return nil, err
		}
		defer endTurn()
	}
	begun := time.Now()
	defer func() {
		took := time.Since(begun)
		if c.complete == nil {
			req.api.counters.observe(took)
		}
		c.fetching.end(took)
		c.usage.addHandlerTime(req.api.api, took)
	}()
	return req.api.serve(ctx, c.server, &call{
		header: req.header, listener: c.listener, peer: c.peer, server: c.server,
		appliedOffset: c.appliedOffset, frame: req.frame, items: items, conn: c,
	}, body)
}

// watch cancels the connection's context if the peer disconnects before endWatch.
//
// Most requests finish within watchDelay and never start the watcher. For the others, it peeks at the next byte to
// detect a closed connection. It cannot see past a pipelined request, so every wait also has its own timeout.
func (c *conn) watch() {
	_ = c.nc.SetReadDeadline(time.Time{}) // fails only on a closed connection, which the next read reports
	if c.watcher != nil {
		c.watcher.Reset(watchDelay)
		return
	}
	c.watched = make(chan struct{})
	c.watcher = time.AfterFunc(watchDelay, func() {
		if _, err := c.br.Peek(1); err != nil && !isTimeout(err) {
			c.pipeline.cancel()
		}
		c.watched <- struct{}{}
	})
}

func (c *conn) endWatch() {
	if !c.watcher.Stop() {
		_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // interrupt the watcher's Peek
		<-c.watched
	}
}

// addressOf returns the IP address of a peer, or zero for a non-IP connection.
func addressOf(peer net.Addr) netip.Addr {
	at, err := netip.ParseAddrPort(peer.String())
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr().Unmap().WithZone("")
}

// originOf returns a client's key in budgets: its IPv4 address, or its IPv6 /64 prefix, because one host can use every
// address in the prefix.
func originOf(addr netip.Addr) netip.Prefix {
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	origin, _ := addr.Prefix(bits) // it is zero for the zero address
	return origin
}

// readError converts a read error to errGone, unless it is a protocol violation.
func readError(err error) error {
	if _, ok := errors.AsType[*wire.FrameSizeError](err); ok || errors.Is(err, wire.ErrMalformed) {
		return err
	}
	if errors.Is(err, io.EOF) {
		return errGone
	}
	return fmt.Errorf("%w: read: %w", errGone, err)
}

func isTimeout(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) && netErr.Timeout()
}
