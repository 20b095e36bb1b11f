package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

const (
	// maxUnsent limits the responses that are queued for a broker that does not read.
	maxUnsent = 16
	// heartbeatTimeout bounds the wait for a heartbeat's decision. The next heartbeat retries.
	heartbeatTimeout = 10 * time.Second
)

// session is one broker's heartbeat stream.
type session struct {
	*brokerService
	stream grpc.BidiStreamingServer[controllerv1.SessionRequest, controllerv1.SessionResponse]
	// responses is the send queue.
	responses chan *controllerv1.SessionResponse
	// sendLock is a mutex around stream.Send, which is not safe for concurrent use. It is a channel so that waiting for
	// it can be cancelled.
	sendLock chan struct{}
	// broken receives the first error that ends the session. It has capacity 1.
	broken chan error
	// endedByServer is set when this node closes the session, which says nothing about the broker's health.
	endedByServer atomic.Bool

	// state is owned by the receiving goroutine.
	state BrokerSession
}

// Session responds to heartbeats until the broker disconnects or this node stops being the active controller.
func (s *brokerService) Session(stream grpc.BidiStreamingServer[controllerv1.SessionRequest, controllerv1.SessionResponse]) error {
	if err := s.admit(); err != nil {
		return err
	}
	changed := s.Loop.Changed()
	if !s.Loop.Active() {
		return s.notActive()
	}
	// The broker waits for this header before it considers the session open.
	if err := stream.SendHeader(metadata.Pairs(SessionKey, "open")); err != nil {
		return err
	}
	ss := &session{
		brokerService: s, stream: stream,
		responses: make(chan *controllerv1.SessionResponse, maxUnsent),
		sendLock:  make(chan struct{}, 1), broken: make(chan error, 1),
	}
	go ss.receive()
	return ss.finish(ss.wait(changed))
}

// wait blocks until the session must end and returns the reason.
func (ss *session) wait(changed <-chan struct{}) error {
	for {
		select {
		case err := <-ss.broken:
			return err
		case <-changed:
			changed = ss.Loop.Changed()
			if !ss.Loop.Active() {
				ss.endedByServer.Store(true)
				return ss.notActive()
			}
		}
	}
}

// finish sends the queued responses and returns reason. It never releases sendLock, because gRPC forbids sending after
// the handler has returned.
func (ss *session) finish(reason error) error {
	select {
	case ss.sendLock <- struct{}{}:
	case <-ss.stream.Context().Done():
		return reason
	}
	if err := ss.flush(); err != nil {
		return err
	}
	return reason
}

// flush sends the queued responses. The caller must hold sendLock.
func (ss *session) flush() error {
	for {
		select {
		case a := <-ss.responses:
			if err := ss.stream.Send(a); err != nil {
				return err
			}
		default:
			return nil
		}
	}
}

// receive reads heartbeats until the stream ends. It never waits for the controller, so arrival times are accurate.
func (ss *session) receive() {
	defer ss.recoverPanic(func() { ss.onEnded(false) })
	for {
		req, err := ss.stream.Recv()
		if err != nil {
			ss.onEnded(!ss.endedByServer.Load())
			if errors.Is(err, io.EOF) {
				err = nil
			}
			ss.end(err)
			return
		}
		if err := ss.handleHeartbeat(req); err != nil {
			ss.onEnded(false)
			ss.abort(err)
			return
		}
	}
}

// recoverPanic must be deferred. After a panic it calls undo and ends the session instead of the process.
func (ss *session) recoverPanic(undo func()) {
	if p := recover(); p != nil {
		ss.Panics.Report("BrokerHeartbeat", p)
		undo()
		ss.abort(bugStatus(loglimit.ErrPanic))
	}
}

// onEnded unregisters the stream, and notifies the controller if the broker may have died.
func (ss *session) onEnded(byPeer bool) {
	if broker, epoch, gone := ss.heartbeats.end(&ss.state, ss.Image(), byPeer); gone {
		ss.Loop.Sessions().Closed(broker, epoch)
	}
}

// abort ends the session from this side.
func (ss *session) abort(why error) {
	ss.endedByServer.Store(true)
	ss.end(why)
}

func (ss *session) end(err error) {
	select {
	case ss.broken <- err:
	default:
	}
}

// handleHeartbeat records a heartbeat and responds to it, or starts its decision. An error ends the session.
func (ss *session) handleHeartbeat(req *controllerv1.SessionRequest) error {
	if !ss.Loop.Active() {
		return ss.notActive()
	}
	decide := func() { ss.decide(req) }
	h := ss.heartbeats.accept(&ss.state, ss.Image(), req, decide)
	if h.RenewsSession {
		timeout := time.Duration(req.GetSessionTimeoutMs()) * time.Millisecond
		at := ss.Loop.Sessions().Touch(req.GetBrokerId(), req.GetBrokerEpoch(), req.GetMetadataOffset(), timeout)
		ss.Observers.record(req, ss.Image(), at)
	}
	switch h.Action {
	case Reject:
		return ss.status(h.Refusal)
	case Decide:
		go ss.heartbeats.run(req.GetBrokerId(), decide)
	case Wait:
	case Respond:
		return ss.respond(req.GetBrokerId(), h.Response)
	}
	return nil
}

// decide submits a heartbeat to the controller and sends the response.
func (ss *session) decide(req *controllerv1.SessionRequest) {
	defer ss.recoverPanic(func() {})
	// The broker exits right after its goodbye, so the decision must outlive the stream.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ss.stream.Context()), heartbeatTimeout)
	defer cancel()
	by := byBroker(ss.stream.Context(), "BrokerHeartbeat")
	resp, _, err := active.DoAllowStale(ctx, ss.Loop, controller.Heartbeat, req, by.cause, fsm.UUID{})
	v := NewHeartbeatResult(ss.Image(), req, resp, err)
	if v.NotActive {
		ss.abort(ss.status(err))
		return
	}
	if err != nil {
		ss.Logger.Warn("failed to process a broker heartbeat", "broker", req.GetBrokerId(), "error", err)
	}
	if v.Gone {
		ss.Loop.Sessions().Closed(req.GetBrokerId(), req.GetBrokerEpoch())
	}
	if err := ss.respond(req.GetBrokerId(), v.Response); err != nil {
		ss.abort(err)
	}
}

// respond queues a response and sends the queue, unless another goroutine is already sending it.
//
// There is no dedicated sender goroutine. During garbage collection each goroutine that allocates must first assist the
// collector, which costs more than the heartbeat itself. A broker that does not read either blocks the receiver until
// its session expires, or overflows the queue and is disconnected.
func (ss *session) respond(broker int32, resp *controllerv1.SessionResponse) error {
	resp.TimeMs, resp.SessionTimeoutMs = time.Now().UnixMilli(), ss.Loop.SessionTimeout().Milliseconds()
	select {
	case ss.responses <- resp:
	default:
		return ss.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			"%d heartbeat responses are queued, because broker %d does not read them", maxUnsent, broker)
	}
	for len(ss.responses) > 0 {
		select {
		case ss.sendLock <- struct{}{}:
		default:
			return nil
		}
		err := ss.flush()
		<-ss.sendLock
		if err != nil {
			ss.end(err) // this closes the stream, which stops the receiver
			return nil
		}
	}
	return nil
}
