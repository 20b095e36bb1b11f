package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/connlimit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/wire"
)

// ErrServerClosed is returned by [Server.Serve] after [Server.Shutdown].
var ErrServerClosed = errors.New("kafka: server closed")

const (
	// acceptPauseMin and acceptPauseMax bound the backoff after Accept fails, for example with too many open files.
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// Server serves Kafka's protocol on any number of listeners.
type Server struct {
	config Config
	limits Limits
	logger hclog.Logger
	// refusals also receives the warnings and errors of logger.
	refusals *refusal.List
	// limited logs the events that a peer can trigger at will.
	limited  loglimit.Logger
	panics   *loglimit.Panics
	apis     []api
	byKey    map[int16]servedAPI
	counters counters
	// lanes bounds the memory of requests.
	lanes lanes
	// consumerRecords and followerRecords limit the records in Fetch responses; see responseRecords.
	consumerRecords, followerRecords *budget
	unsent, unsentToFollowers        unsentResponses
	buffers                          buffers
	autoCreate                       *autoCreator
	producerIDs                      *producerIDs
	unreachable                      unreachableHint

	// sessionMemory limits the fetch sessions of consumers, and sessionIDs numbers them.
	sessionMemory *budget
	sessionIDs    atomic.Uint32

	// quotas holds the usage of client and IP quotas, and throttleLog reports throttling once a minute.
	quotas      *quotaBuckets
	throttleLog loglimit.Logger
	// held is a semaphore for connections above their IP quota; see closeAfter.
	held chan struct{}

	// secured holds the listeners with TLS or SASL. authenticating holds their unauthenticated connections.
	secured        map[string]*securedListener
	authenticating *connlimit.Queue
	// audit logs denials by certificate, which also occur without an authorizer.
	audit *access.Audit

	// accepted is the number of the latest connection.
	accepted atomic.Uint64

	// serial is a semaphore for the APIs with api.serial.
	serial chan struct{}
	// opened is closed by Open.
	opened chan struct{}

	// draining is canceled when Shutdown begins: long polls return and no new request is read. closing is canceled when
	// Shutdown stops waiting, and aborts all handlers.
	draining, closing context.Context //nolint:containedctx // server state, not per call
	drain, closeAll   context.CancelFunc

	// mu guards the following.
	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	open      connCounts
	// effective caches the result of limitsOf for each listener.
	effective map[string]*effectiveLimits
	// acceptRates has the limiters of new connections, by listener. The broker's has the empty name.
	acceptRates map[string]*rate.Limiter
	// running counts the connections. Add is called only under mu and before draining.
	running sync.WaitGroup
}

// New returns a server. Call [Server.Serve] and [Server.Open] to start it.
func New(config Config) (*Server, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	watched := refusal.Watch(config.Logger)
	config.Logger = watched
	s := &Server{
		refusals:  watched.List,
		config:    config,
		limits:    config.Limits.withDefaults(),
		logger:    config.Logger,
		limited:   loglimit.New(config.Logger, time.Second),
		panics:    loglimit.NewPanics(config.Logger),
		apis:      allAPIs(),
		byKey:     map[int16]servedAPI{},
		listeners: map[net.Listener]struct{}{},
		conns:     map[*conn]struct{}{},
		open:      newConnCounts(),
		serial:    make(chan struct{}, 1),
		opened:    make(chan struct{}),
	}
	s.counters.apis = make([]apiCounters, len(s.apis))
	s.counters.traffic.byTopic, s.counters.traffic.free = map[fsm.UUID]*Traffic{}, s.config.Series.WithDefaults().Topics
	for i := range s.apis {
		if s.apis[i].guard.isZero() {
			return nil, fmt.Errorf("kafka: API %d has no guard", s.apis[i].key)
		}
		s.byKey[s.apis[i].key] = newServedAPI(&s.apis[i], &s.counters.apis[i])
	}
	s.lanes = newLanes(s.limits.InFlightBytesMax)
	s.followerRecords = newBudget(s.limits.AnswerBytesMax / followerPart)
	s.consumerRecords = newBudget(s.limits.AnswerBytesMax - s.limits.AnswerBytesMax/followerPart)
	s.sessionMemory = newBudget(s.limits.AnswerBytesMax / sessionsPart)
	s.quotas, s.throttleLog = newQuotaBuckets(s.limits.QuotaBurst), loglimit.New(config.Logger, time.Minute)
	s.effective, s.acceptRates = map[string]*effectiveLimits{}, map[string]*rate.Limiter{}
	s.held = make(chan struct{}, min(heldConnectionsMax, s.limits.ConnectionsMax/8))
	s.secureListeners()
	s.autoCreate = newAutoCreator(s)
	s.producerIDs = newProducerIDs(s.reserveProducerIDs)
	s.draining, s.drain = context.WithCancel(context.Background())
	s.closing, s.closeAll = context.WithCancel(context.Background())
	return s, nil
}

// Serve accepts connections from l until [Server.Shutdown], which closes l, and then returns ErrServerClosed. name is
// the listener name, which selects the broker addresses in responses.
func (s *Server) Serve(name string, l net.Listener) error {
	if !s.addListener(l) {
		_ = l.Close() // never used
		return ErrServerClosed
	}
	pause := acceptPauseMin
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			pause = acceptPauseMin
			s.accept(nc, name)
		case s.draining.Err() != nil:
			return ErrServerClosed
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		default:
			s.limited.Warn("cannot accept connections", "address", l.Addr().String(), "error", err)
			s.pause(pause)
			pause = min(2*pause, acceptPauseMax)
		}
	}
}

// Shutdown closes the listeners and idle connections, and waits for the requests in flight. Waiting fetches return
// immediately. If ctx is done first, it closes the remaining connections and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopAccepting()
	defer s.autoCreate.stop()
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		s.closeAll()
		return nil
	case <-ctx.Done():
	}
	s.closeAll()
	s.eachConn(func(c *conn) { _ = c.nc.Close() }) // aborts the requests in flight
	<-done
	return ctx.Err()
}

// stopAccepting closes the listeners and interrupts connections that wait for a request.
func (s *Server) stopAccepting() {
	s.mu.Lock()
	s.drain()
	listeners := s.listeners
	s.listeners = nil
	s.mu.Unlock()
	for l := range listeners {
		_ = l.Close() // only needed to unblock Accept
	}
	s.eachConn(func(c *conn) { _ = c.nc.SetReadDeadline(time.Unix(1, 0)) })
}

// eachConn calls f for each connection, without holding s.mu.
func (s *Server) eachConn(f func(*conn)) {
	s.mu.Lock()
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		f(c)
	}
}

// addListener registers l for Shutdown. It returns false if shutdown has begun.
func (s *Server) addListener(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		return false
	}
	s.listeners[l] = struct{}{}
	return true
}

// start serves nc on a new goroutine, or closes it if a connection limit is reached.
func (s *Server) start(nc net.Conn, listener string) {
	c := newConn(s, nc, listener)
	c.resetOnClose(true)
	if err := s.addConn(c); err != nil {
		if limit, ok := errors.AsType[*limitError](err); ok {
			s.reportRefused(c, limit)
		}
		c.close()
		return
	}
	c.beginAuthentication()
	go s.run(c)
}

// run serves c until it closes. A panic in a handler closes only this connection.
func (s *Server) run(c *conn) {
	defer s.removeConn(c)
	defer c.endAuthentication()
	defer func() {
		c.close()
		if p := recover(); p != nil {
			s.panics.Report("Kafka request from "+c.peer, p)
		}
	}()
	s.logEnd(c, c.serve(s.closing))
}

// The first bytes of other protocols. The server reads them as an oversized frame length.
const (
	tlsHandshakePrefix = 0x1603     // record type handshake, major version 3
	httpGetPrefix      = 0x47455420 // "GET "
)

// logEnd logs why a connection ended.
func (s *Server) logEnd(c *conn, err error) {
	if c.logAuthenticationFailure(err) {
		return
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "write" && op.Timeout() {
		c.refuse("connection closed: the client did not read its response in time")
	}
	if errors.Is(err, errGone) {
		s.logger.Trace("connection ended", "client", c.peer, "reason", err)
		return
	}
	var size *wire.FrameSizeError
	var unsupported *unsupportedError
	var slow *slowFrameError
	switch {
	case errors.Is(err, errProduceUnanswered):
		s.limited.Warn("connection closed: a Produce request with acks=0 failed", "client", c.peer, "error", err)
	case errors.Is(err, errLateRequest):
		s.limited.Warn("connection closed: a transactional request may be late", "client", c.peer, "error", err,
			"fix", "nothing, if the producer has retried the request; a client with a pool must send all requests of one producer on one connection")
	case errors.As(err, &slow):
		s.limited.Warn("connection closed: a request arrived too slowly",
			"client", c.peer, "received_bytes", slow.arrived, "size", slow.size)
	case errors.As(err, &size) && size.Size>>16 == tlsHandshakePrefix:
		s.limited.Warn("connection closed: the client uses TLS, but this listener is PLAINTEXT",
			"client", c.peer, "listener", c.listener,
			"fix", "if this listener should have TLS, correct its listener.security.protocol.map; otherwise correct the client's port or security.protocol")
		c.rejectTLS()
	case errors.As(err, &size) && size.Size == httpGetPrefix:
		s.limited.Warn("connection closed: the client uses HTTP, but this is a Kafka listener",
			"client", c.peer, "listener", c.listener,
			"fix", "use the admin port for health checks and metrics")
	case errors.As(err, &size) && isProxyHeader(binary.BigEndian.AppendUint32(nil, uint32(size.Size))): //nolint:gosec // it had four bytes
		s.limited.Warn("connection closed: the peer uses the PROXY protocol",
			"client", c.peer, "listener", c.listener, "fix", errProxyProtocol)
	case errors.As(err, &size):
		s.limited.Warn("connection closed: bad frame size", "client", c.peer, "size", size.Size, "limit", size.Limit)
	case errors.As(err, &unsupported):
		h := unsupported.header
		s.limited.Warn("connection closed: API or version is not supported",
			"client", c.peer, "client_id", h.ClientID, "key", h.Key, "version", h.Version, "error", err)
	case errors.Is(err, wire.ErrMalformed):
		s.limited.Warn("connection closed: malformed request", "client", c.peer, "error", err)
	default:
		s.limited.Warn("connection closed", "client", c.peer, "error", err)
	}
}

// pause waits for d or until the server stops.
func (s *Server) pause(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.draining.Done():
	}
}

// untilDraining returns a context that is also canceled when shutdown begins, so that long polls return early.
func (s *Server) untilDraining(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Open starts serving requests that need metadata. The broker calls it once, when it is first unfenced; Kafka starts
// processing requests at the same point. Config.Image must not return nil afterwards.
//
// Before that, the image may be left over from the previous process. It could report an existing topic as unknown,
// which makes some clients give up. Requests therefore wait for Open. The exceptions (api.early) need no metadata, or
// fail with the retriable NOT_LEADER_OR_FOLLOWER.
func (s *Server) Open() {
	close(s.opened)
	// Clients return as soon as the port opens, which is before the broker has the dynamic connection limits.
	for c, reason := range s.aboveLimits() {
		s.reportRefused(c, reason)
		_ = c.nc.Close() // its goroutine sees the error
	}
}

// hasNoResponse reports whether req is a Produce with acks=0. It waits for Open too, because its producer sees no
// error, and would send all the records that it has buffered during the restart.
func hasNoResponse(req kmsg.Request) bool {
	produce, ok := req.(*kmsg.ProduceRequest)
	return ok && produce.Acks == replica.AcksNone
}

func (s *Server) isOpen() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// applied returns the broker's metadata offset, or -1 before the server is open.
func (s *Server) applied() int64 {
	if !s.isOpen() {
		return -1
	}
	return s.config.Image().AppliedOffset()
}

// awaitOpen waits for Open. It returns errGone if the peer disconnects or the server stops first.
func (s *Server) awaitOpen(ctx context.Context) error {
	select {
	case <-s.opened:
		return nil
	case <-ctx.Done():
	case <-s.draining.Done():
	}
	return errGone
}
