package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/wire"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/loglimit"
)

// ErrServerClosed is returned by [Server.Serve] after [Server.Shutdown].
var ErrServerClosed = errors.New("kafka: server closed")

const (
	// acceptPauseMin and acceptPauseMax bound the wait after an Accept that failed, for example for want of file descriptors.
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// Server serves Kafka's protocol on any number of listeners.
type Server struct {
	config Config
	limits Limits
	logger hclog.Logger
	// hostile logs what peers can provoke.
	limited loglimit.Logger
	panics  *loglimit.Panics
	apis    []api
	byKey   map[int16]servedAPI
	// counters of what happened.
	counters counters
	// dataBudget and lasting bound the bytes of requests that arrive or are handled; see budgetOf.
	dataBudget, adminBudget *budget
	// consumerRecords and followerRecords limit the records in Fetch responses; see fetchMemory.
	consumerRecords, followerRecords *budget
	buffers                          buffers
	autoCreate                       *autoCreator
	producerIDs                      *producerIDs

	// decoding is a semaphore for decoding large requests; see decode.
	decoding chan struct{}
	// opened is closed by Open.
	opened chan struct{}

	// draining ends when Shutdown begins: what is parked for news answers with what there is, and no connection takes another
	// request. closing ends when its patience is over: everything stops.
	draining, closing context.Context //nolint:containedctx // they are states of the server, not of a call
	drain, closeAll   context.CancelFunc

	// mu guards the following.
	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	// byAddress counts the connections of each IP address.
	byAddress map[netip.Addr]int
	// running counts connections; it is only added to under mu and before draining.
	running sync.WaitGroup
}

// New returns a server that serves nothing yet.
func New(config Config) (*Server, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	s := &Server{
		config:    config,
		limits:    config.Limits.withDefaults(),
		logger:    config.Logger,
		limited:   loglimit.New(config.Logger, time.Second),
		panics:    loglimit.NewPanics(config.Logger),
		apis:      allAPIs(),
		byKey:     map[int16]servedAPI{},
		listeners: map[net.Listener]struct{}{},
		conns:     map[*conn]struct{}{},
		byAddress: map[netip.Addr]int{},
		decoding:  make(chan struct{}, 1),
		opened:    make(chan struct{}),
	}
	s.counters.apis = make([]apiCounters, len(s.apis))
	s.counters.traffic.byTopic = map[fsm.UUID]Traffic{}
	for i := range s.apis {
		s.byKey[s.apis[i].key] = servedAPI{&s.apis[i], &s.counters.apis[i]}
	}
	s.adminBudget = newBudget(s.limits.InFlightBytesMax / adminBudgetDivisor)
	s.dataBudget = newBudget(s.limits.InFlightBytesMax - s.limits.InFlightBytesMax/adminBudgetDivisor)
	s.followerRecords = newBudget(s.limits.AnswerBytesMax / followerPart)
	s.consumerRecords = newBudget(s.limits.AnswerBytesMax - s.limits.AnswerBytesMax/followerPart)
	s.autoCreate = newAutoCreator(s)
	s.producerIDs = newProducerIDs(s.reserveProducerIDs)
	s.draining, s.drain = context.WithCancel(context.Background())
	s.closing, s.closeAll = context.WithCancel(context.Background())
	return s, nil
}

// Serve accepts connections from l until [Server.Shutdown], and then returns ErrServerClosed. It closes l. Answers on
// these connections name the addresses that brokers advertise under the given listener name.
func (s *Server) Serve(name string, l net.Listener) error {
	if !s.addListener(l) {
		_ = l.Close() // it served nobody
		return ErrServerClosed
	}
	pause := acceptPauseMin
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			pause = acceptPauseMin
			s.start(nc, name)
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

// Shutdown stops the server: listeners close at once, idle connections too, and requests in flight are answered until ctx ends.
// Fetches that wait for records are answered with what there is. It returns when no connection is left, with ctx's
// error if some had to be cut off.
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
	s.eachConn(func(c *conn) { _ = c.nc.Close() }) // what was in flight is lost, and its owner is told by the end of the connection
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
		_ = l.Close() // Accept returns with the error, if it matters
	}
	s.eachConn(func(c *conn) { _ = c.nc.SetReadDeadline(time.Unix(1, 0)) })
}

// adminBudgetDivisor is the part of InFlightBytesMax for requests that keep their frame while they wait.
const adminBudgetDivisor = 4

// budgetOf returns the budget that large requests of an API share. Produce and Fetch give their frame back before they wait for
// anything. Other requests may keep theirs for minutes, for example while there is no controller, and must not hold up the former.
func (s *Server) budgetOf(api servedAPI) *budget {
	if api.api != nil && (api.carriesRecords || api.detached) {
		return s.dataBudget
	}
	return s.adminBudget
}

// eachConn calls f with each connection, without the lock.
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

// addListener remembers l for Shutdown; false after Shutdown.
func (s *Server) addListener(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		return false
	}
	s.listeners[l] = struct{}{}
	return true
}

// start serves nc in its own goroutine, or closes it when there are too many.
func (s *Server) start(nc net.Conn, listener string) {
	c := newConn(s, nc, listener)
	if err := s.addConn(c); err != nil {
		if s.draining.Err() == nil {
			s.counters.refused.Add(1)
			s.limited.Warn("connection refused", "peer", c.peer(), "reason", err)
		}
		_ = nc.Close()
		return
	}
	go s.run(c)
}

// addConn counts c in, unless the server stops or is full.
func (s *Server) addConn(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.draining.Err() != nil:
		return ErrServerClosed
	case len(s.conns) >= s.limits.ConnectionsMax:
		return fmt.Errorf("%d connections are open, the most that max.connections allows", len(s.conns))
	case c.address.IsValid() && s.byAddress[c.address] >= s.limits.ConnectionsPerAddressMax:
		return fmt.Errorf("%d connections of this address are open, the most that max.connections.per.ip allows", s.byAddress[c.address])
	}
	s.conns[c] = struct{}{}
	s.byAddress[c.address]++
	s.running.Add(1)
	return nil
}

// removeConn undoes addConn.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if s.byAddress[c.address]--; s.byAddress[c.address] == 0 {
		delete(s.byAddress, c.address)
	}
	s.running.Done()
}

// run serves c to its end. A panic of a handler is a bug of ours that costs this connection and no other.
func (s *Server) run(c *conn) {
	defer s.removeConn(c)
	defer func() {
		_ = c.nc.Close()
		if p := recover(); p != nil {
			s.panics.Report("Kafka request of "+c.peer(), p)
		}
	}()
	s.logEnd(c, c.serve(s.closing))
}

// The first bytes of other protocols. The server reads them as an oversized frame length.
const (
	tlsHandshakePrefix = 0x1603     // record type handshake, major version 3
	httpGetPrefix      = 0x47455420 // "GET "
)

// logEnd says why a connection ended, if that is worth a line.
func (s *Server) logEnd(c *conn, err error) {
	if errors.Is(err, errGone) {
		s.logger.Trace("connection ended", "peer", c.peer(), "reason", err)
		return
	}
	s.counters.broken.Add(1)
	var size *wire.FrameSizeError
	var unsupported *unsupportedError
	var slow *slowFrameError
	switch {
	case errors.As(err, &slow):
		s.limited.Warn("connection closed: a request arrived too slowly", "peer", c.peer(), "arrived", slow.arrived, "size", slow.size)
	case errors.As(err, &size) && size.Size>>16 == tlsHandshakePrefix:
		s.limited.Warn("connection closed: the client uses TLS, but this listener is PLAINTEXT", "peer", c.peer(), "listener", c.listener,
			"fix", "set security.protocol=PLAINTEXT in the client")
	case errors.As(err, &size) && size.Size == httpGetPrefix:
		s.limited.Warn("connection closed: the client uses HTTP, but this is a Kafka listener", "peer", c.peer(), "listener", c.listener,
			"fix", "use the admin port for health checks and metrics")
	case errors.As(err, &size):
		s.limited.Warn("connection closed: bad frame size", "peer", c.peer(), "size", size.Size, "limit", size.Limit)
	case errors.As(err, &unsupported):
		h := unsupported.header
		s.limited.Warn("connection closed: request is not served", "peer", c.peer(), "client", h.ClientID, "key", h.Key, "version", h.Version, "error", err)
	case errors.Is(err, wire.ErrMalformed):
		s.limited.Warn("connection closed: malformed request", "peer", c.peer(), "error", err)
	default:
		s.limited.Warn("connection closed", "peer", c.peer(), "error", err)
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
