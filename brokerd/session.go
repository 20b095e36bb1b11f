package brokerd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// sessionRetry is the delay after a stream that never got a response.
	sessionRetry = 50 * time.Millisecond
	// sessionReopen is the delay after a working stream broke. It is short because a new controller may already be
	// active.
	sessionReopen = 10 * time.Millisecond
	// registerRetry is the delay before a failed registration is retried.
	registerRetry = 500 * time.Millisecond
	// defaultSessionTimeout applies until the controller returns its own value.
	defaultSessionTimeout = 9 * time.Second
	// heartbeatsPerSession is the number of heartbeats per session timeout, so that several can be lost.
	heartbeatsPerSession = 6
	// heartbeatsPerSessionMin limits a configured interval. A broker counts as silent after half a session.
	heartbeatsPerSessionMin = 4
	// goodbyeTimeout bounds the wait for the response to the final heartbeat.
	goodbyeTimeout = time.Second
)

// controller is the part of the quorum client that the session uses.
type controller interface {
	Register(ctx context.Context, req *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error)
	OpenSession(ctx context.Context) (client.Session, error)
}

// session registers the broker and sends its heartbeats, like Kafka's BrokerLifecycleManager. It runs on one goroutine.
// Other goroutines report events through update.
type session struct {
	controller controller
	nodeID     int32
	logger     hclog.Logger
	// registration builds the Register request.
	registration func(ctx context.Context) (*controllerv1.RegisterRequest, error)
	// applied and controllerEpoch return the offset and controller epoch of the broker's metadata.
	applied         func() int64
	controllerEpoch func() int64
	// outages returns the offline and the cordoned directories.
	outages func() (offline, cordoned [][]byte)
	// unwritable returns the full and hung directories. answered gets each successful response. Neither may block.
	unwritable func() (directories [][]byte, hung bool)
	answered   func(*controllerv1.SessionResponse)
	// registered is called after each registration, before the first heartbeat.
	registered func(brokerEpoch int64)
	// renewed is called after successful heartbeats. It must not block.
	renewed func(replica.Heartbeat)
	// epochChanged is called when the broker epoch or heardBy changes. It must not block.
	epochChanged func()
	// fixedInterval overrides the heartbeat interval if it is not 0.
	fixedInterval time.Duration
	// registrationTimeout is how long to retry while another process has the broker id.
	registrationTimeout time.Duration

	// poke triggers an immediate heartbeat. It has a buffer of one.
	poke chan struct{}
	// stopped is closed when the lifecycle reaches the state SHUTTING_DOWN.
	stopped chan struct{}
	// leaving is closed when the broker has stopped and the session should send its final heartbeat.
	leaving chan struct{}

	mu sync.Mutex
	// mu guards the following.
	life lifecycle.Life
	// granted is the session timeout in use. Each heartbeat reports it, and each response replaces it.
	granted time.Duration
	// heardBy is the controller epoch in the last heartbeat response, or 0.
	heardBy int64
}

// update applies an event to the lifecycle, and triggers a heartbeat if anything changed.
func (s *session) update(event func(lifecycle.Life) lifecycle.Life) {
	s.mu.Lock()
	before := s.life
	s.life = event(s.life)
	after := s.life
	s.mu.Unlock()
	if before == after {
		return
	}
	if before.Epoch != after.Epoch {
		s.epochChanged()
	}
	if before.State != after.State {
		s.logger.Info("broker state changed", "from", before.State.String(),
			"to", after.State.String(), "broker_epoch", after.Epoch, "metadata_offset", s.applied())
		if after.State == lifecycle.StateShuttingDown {
			close(s.stopped)
		}
	}
	s.nudge()
}

// nudge sends a heartbeat as soon as possible.
func (s *session) nudge() {
	select {
	case s.poke <- struct{}{}:
	default:
	}
}

func (s *session) state() lifecycle.Life {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.life
}

// heard records the controller epoch of a heartbeat response.
func (s *session) heard(controllerEpoch int64) {
	s.mu.Lock()
	before := s.heardBy
	s.heardBy = controllerEpoch
	s.mu.Unlock()
	if before != controllerEpoch {
		s.epochChanged()
	}
}

// lastHeardBy returns the controller epoch in the last heartbeat response.
func (s *session) lastHeardBy() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heardBy
}

// epoch returns the broker epoch, or -1 if the broker is not registered.
func (s *session) epoch() int64 { return s.state().Epoch }

func (s *session) interval() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.life.Eager():
		return lifecycle.EagerInterval
	case s.fixedInterval > 0:
		return min(s.fixedInterval, s.granted/heartbeatsPerSessionMin)
	default:
		return s.granted / heartbeatsPerSession
	}
}

// run registers and sends heartbeats until ctx is done or leaving is closed. It returns an error only if the
// registration fails permanently.
func (s *session) run(ctx context.Context) error {
	limited := loglimit.New(s.logger, loglimit.DefaultInterval)
	for ctx.Err() == nil && !s.left() {
		if s.state().MustRegister() {
			if err := s.register(ctx); err != nil {
				return err
			}
			continue
		}
		worked, err := s.runStream(ctx)
		if err != nil && ctx.Err() == nil {
			limited.WarnKind(client.CodeOf(err).String(),
				"heartbeat stream to the controller failed; reconnecting", "error", err)
			if worked {
				sleep.For(ctx, sessionReopen)
			} else {
				sleep.For(ctx, sessionRetry)
			}
		}
	}
	return nil
}

func (s *session) left() bool {
	select {
	case <-s.leaving:
		return true
	default:
		return false
	}
}

// register retries until the registration succeeds or fails permanently. It logs a repeated error only once.
func (s *session) register(ctx context.Context) error {
	var deadline time.Time
	said := ""
	for {
		resp, err := s.tryRegister(ctx)
		switch {
		case err == nil:
			s.applyRegistration(resp)
			return nil
		case ctx.Err() != nil:
			return nil
		}
		// The deadline runs only while a controller rejects the id as a duplicate. Any other error resets it, because a
		// new controller gives the dead process a full session timeout again.
		if client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION {
			deadline = time.Time{}
		} else if deadline.IsZero() {
			deadline = time.Now().Add(s.registrationTimeout)
		}
		final, retry := s.classifyError(err, deadline)
		if !retry {
			return final
		}
		if reason := err.Error(); reason != said {
			said = reason
			s.logger.Warn("registration failed; retrying", "error", err)
		}
		if !sleep.For(ctx, registerRetry) {
			return nil
		}
	}
}

func (s *session) tryRegister(ctx context.Context) (*controllerv1.RegisterResponse, error) {
	req, err := s.registration(ctx)
	if err != nil {
		return nil, err
	}
	return s.controller.Register(ctx, req)
}

// classifyError decides whether to retry a failed registration. A duplicate broker id is retried until the deadline,
// because the other process may have just died and its session will expire.
func (s *session) classifyError(err error, deadline time.Time) (final error, retry bool) {
	switch code := client.CodeOf(err); {
	case exit.CodeOf(err) == exit.CodeRefused:
		return err, disk.IsFull(err)
	case code == controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION:
		if time.Now().Before(deadline) {
			return nil, true
		}
		return exit.Refused("stop the other process, or give this one its own node.id, log.dirs and advertised.listeners",
			"broker %d conflicts with a running broker: %w", s.nodeID, err), false
	case code == controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID:
		return exit.Refused("correct controller.quorum.bootstrap.servers, or set log.dirs to a directory of that cluster",
			"%w", err), false
	case code == controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
		code == controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION:
		return exit.Refused("resolve the cause above, then restart the broker", "the controller refuses broker %d: %w",
			s.nodeID, err), false
	default:
		return nil, true
	}
}

func (s *session) applyRegistration(resp *controllerv1.RegisterResponse) {
	s.setTimeout(time.Duration(resp.GetSessionTimeoutMs()) * time.Millisecond)
	s.logger.Info("registered", "broker_epoch", resp.GetBrokerEpoch(), "session_timeout", s.timeout())
	s.registered(resp.GetBrokerEpoch())
	s.update(func(l lifecycle.Life) lifecycle.Life { return l.Registered(resp.GetBrokerEpoch()) })
}

// runStream sends heartbeats on one stream until the stream breaks or becomes obsolete. Only a break is an error.
// worked reports whether any heartbeat got a response.
func (s *session) runStream(ctx context.Context) (worked bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	stream, err := s.controller.OpenSession(ctx)
	if err != nil {
		return false, fmt.Errorf("open a session: %w", err)
	}
	defer func() { _ = stream.Close() }() // the stream is discarded either way
	// After a long outage of the quorum, brokers retry slowly and arrive seconds apart. The new controller applies the
	// longest reported timeout to those that are still missing.
	if timeout := s.timeout(); time.Since(began) > timeout {
		s.setTimeout(max(timeout, defaultSessionTimeout))
	}
	answers := make(chan *controllerv1.SessionResponse)
	broken := make(chan error, 1)
	go func() { broken <- receive(ctx, stream, answers) }()
	d := heartbeatStream{s: s, stream: stream}
	err = d.run(ctx, answers, broken)
	return d.answered > 0, err
}

// receive forwards responses until the stream ends.
func receive(ctx context.Context, stream client.Session, answers chan<- *controllerv1.SessionResponse) error {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		select {
		case answers <- resp:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// heartbeatStream is the state of one stream.
type heartbeatStream struct {
	s      *session
	stream client.Session
	// sequence numbers the last heartbeat sent, and answered the last one acknowledged. The response timeout counts
	// from waitingSince.
	sequence, answered int64
	waitingSince       time.Time
	// controllerEpoch is the epoch of the responding controller, or 0 before its first response.
	controllerEpoch int64
	// sent is the time of the last heartbeat, and clockAheadMs the value for the next one.
	sent         time.Time
	clockAheadMs int64
	// timed is the sequence of the heartbeat that will renew the lease, or 0, and timedAt is when it was sent.
	timed   int64
	timedAt time.Time
}

func (d *heartbeatStream) run(ctx context.Context, answers <-chan *controllerv1.SessionResponse, broken <-chan error) error {
	if d.obsolete() {
		return nil // became obsolete while it was being opened
	}
	if err := d.send(); err != nil {
		return err
	}
	timer := time.NewTimer(d.s.interval())
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.s.leaving:
			d.goodbye(answers, broken)
			return nil
		case err := <-broken:
			return fmt.Errorf("session: %w", err)
		case resp := <-answers:
			if over, err := d.handleResponse(resp); over || err != nil {
				return err
			}
			timer.Reset(d.s.interval())
			continue
		case <-d.s.poke:
		case <-timer.C:
		}
		if d.obsolete() {
			return nil
		}
		if err := d.send(); err != nil {
			return err
		}
		timer.Reset(d.s.interval())
	}
}

// obsolete reports whether the stream must be replaced, because the broker has to register again or the metadata shows
// a newer controller.
func (d *heartbeatStream) obsolete() bool {
	if d.s.state().MustRegister() {
		return true
	}
	return d.controllerEpoch > 0 && d.s.controllerEpoch() > d.controllerEpoch
}

// send sends a heartbeat. It fails if the controller has been silent for half a session timeout: the connection may be
// dead, and the other half leaves time to reconnect.
func (d *heartbeatStream) send() error {
	l := d.s.state()
	if l.Epoch < 0 {
		return nil
	}
	now := time.Now()
	if d.sequence > d.answered && now.Sub(d.waitingSince) > d.s.timeout()/2 {
		return fmt.Errorf("no heartbeat response for %s", now.Sub(d.waitingSince).Round(time.Millisecond))
	}
	if d.sequence == d.answered {
		d.waitingSince = now
	}
	d.sequence++
	d.sent = now
	if d.timed == 0 {
		d.timed, d.timedAt = d.sequence, now
	}
	says := l.NextHeartbeat()
	offline, cordoned := d.s.outages()
	unwritable, hung := d.s.unwritable()
	err := d.stream.Send(&controllerv1.SessionRequest{
		BrokerId: d.s.nodeID, BrokerEpoch: l.Epoch, MetadataOffset: d.s.applied(),
		SessionTimeoutMs: d.s.timeout().Milliseconds(),
		WantFence:        says.WantFence, WantShutDown: says.WantShutDown,
		Sequence: d.sequence, UnwritableDirectories: unwritable, DiskHung: hung,
		OfflineDirectories: offline, CordonedDirectories: cordoned, ClockAheadMs: d.clockAheadMs,
	})
	if err != nil {
		return fmt.Errorf("send a heartbeat: %w", err)
	}
	return nil
}

// timeout returns the session timeout.
func (s *session) timeout() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.granted
}

// setTimeout changes the session timeout, unless the value is 0.
func (s *session) setTimeout(timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if timeout > 0 {
		s.granted = timeout
	}
}

// handleResponse applies a heartbeat response and reports whether the stream should be closed.
func (d *heartbeatStream) handleResponse(resp *controllerv1.SessionResponse) (over bool, err error) {
	d.answered = max(d.answered, resp.GetSequence())
	d.waitingSince = time.Now()
	if resp.GetSequence() == d.sequence && resp.GetTimeMs() != 0 {
		d.clockAheadMs = clockAheadMs(d.sent, time.Now(), resp.GetTimeMs())
	}
	d.controllerEpoch = max(d.controllerEpoch, resp.GetControllerEpoch())
	d.s.heard(d.controllerEpoch)
	switch e := resp.GetError(); e.GetCode() {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
	case controllerv1.ErrorCode_ERROR_CODE_STALE_BROKER_EPOCH:
		d.s.logger.Warn("broker epoch is stale; registering again", "error", e.GetMessage())
		d.s.update(lifecycle.Life.Stale)
		return true, nil
	default:
		return true, fmt.Errorf("heartbeat rejected with %s: %s", e.GetCode(), e.GetMessage())
	}
	if d.timed != 0 && resp.GetSequence() >= d.timed {
		// The timeout changes together with the lease, so no heartbeat reports less than the lease has left.
		d.s.setTimeout(time.Duration(resp.GetSessionTimeoutMs()) * time.Millisecond)
		d.s.renewed(replica.Heartbeat{Sent: d.timedAt, SessionTimeout: d.s.timeout(), Fenced: resp.GetIsFenced(), MetadataOffset: resp.GetMetadataOffset()})
		d.timed = 0
	}
	d.s.answered(resp)
	d.s.update(func(l lifecycle.Life) lifecycle.Life { return l.Answered(resp.GetIsFenced(), resp.GetShouldShutDown()) })
	return false, nil
}

// clockAheadMs returns how far the local clock is at least ahead of a server's, or behind if it is negative. The server
// read its clock at some moment between sent and received, so a slow response never looks like a difference.
func clockAheadMs(sent, received time.Time, serverMs int64) int64 {
	return min(max(serverMs, sent.UnixMilli()), received.UnixMilli()) - serverMs
}

// goodbye sends a final heartbeat that ends the session, so that the next process need not wait for it to expire. A
// failure is harmless.
func (d *heartbeatStream) goodbye(answers <-chan *controllerv1.SessionResponse, broken <-chan error) {
	d.sequence++
	err := d.stream.Send(&controllerv1.SessionRequest{
		BrokerId: d.s.nodeID, BrokerEpoch: d.s.epoch(), MetadataOffset: d.s.applied(),
		WantFence: true, WantShutDown: true, Goodbye: true, Sequence: d.sequence,
	})
	timeout := time.NewTimer(goodbyeTimeout)
	defer timeout.Stop()
	for err == nil && d.answered < d.sequence {
		select {
		case resp := <-answers:
			d.answered = max(d.answered, resp.GetSequence())
		case err = <-broken:
		case <-timeout.C:
			err = errors.New("timed out waiting for the response")
		}
	}
	if err != nil {
		d.s.logger.Debug("final heartbeat failed", "error", err)
	}
}
