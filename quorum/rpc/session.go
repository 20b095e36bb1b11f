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
	"github.com/skiffmq/skiff/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

const (
	// maxUnsent is the number of answers that may wait for a broker that does not read.
	maxUnsent = 16
	// heartbeatTimeout bounds the wait for one heartbeat's decision; the next heartbeat asks again.
	heartbeatTimeout = 10 * time.Second
)

// session is one broker's stream.
type session struct {
	*brokerService
	stream grpc.BidiStreamingServer[controllerv1.SessionRequest, controllerv1.SessionResponse]
	// responses go out in the order in which they were made.
	responses chan *controllerv1.SessionResponse
	// sendLock is full while somebody sends answers: gRPC lets one goroutine do so at a time.
	sendLock chan struct{}
	// broken receives why the session ends. Invariant: capacity 1; the first reason counts.
	broken chan error
	// endedByServer is set when this side ends the session.
	endedByServer atomic.Bool

	// state is owned by the receiving goroutine.
	state BrokerSession
}

// Session notes heartbeats as they arrive and answers them, until the broker goes or this node is no longer active.
func (s *brokerService) Session(stream grpc.BidiStreamingServer[controllerv1.SessionRequest, controllerv1.SessionResponse]) error {
	if err := s.admit(); err != nil {
		return err
	}
	changed := s.Loop.Changed()
	if !s.Loop.Active() {
		return s.notActive()
	}
	// The header tells the broker that the session is open.
	if err := stream.SendHeader(metadata.Pairs(SessionKey, "open")); err != nil {
		return err
	}
	ss := &session{
		brokerService: s, stream: stream,
		responses: make(chan *controllerv1.SessionResponse, maxUnsent), sendLock: make(chan struct{}, 1), broken: make(chan error, 1),
	}
	go ss.receive()
	return ss.finish(ss.wait(changed))
}

// wait returns why the session ends.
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

// finish sends the answers that were made before the session ended for a reason. It keeps the turn: nothing may be sent when
// the call has returned.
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

// flush sends the answers that wait. Its caller has the turn.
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

// receive takes heartbeats until the stream ends. It never waits for anything but the next one, and for a broker that does
// not read its answers.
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

// recoverPanic ends the session, and not the process, if the goroutine that defers it panics. The function runs first.
func (ss *session) recoverPanic(undo func()) {
	if p := recover(); p != nil {
		ss.Panics.Report("BrokerHeartbeat", p)
		undo()
		ss.abort(bugStatus(loglimit.ErrPanic))
	}
}

// onEnded notes the end of the stream. If its peer ended it, without a goodbye and without another one, the broker may be
// gone.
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

// handleHeartbeat notes one heartbeat and sees that it is answered. An error ends the session.
func (ss *session) handleHeartbeat(req *controllerv1.SessionRequest) error {
	if !ss.Loop.Active() {
		return ss.notActive()
	}
	decide := func() { ss.decide(req) }
	h := ss.heartbeats.accept(&ss.state, ss.Image(), req, decide)
	if h.RenewsSession {
		at := ss.Loop.Sessions().Touch(req.GetBrokerId(), req.GetBrokerEpoch(), req.GetMetadataOffset())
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

// decide has one heartbeat decided.
func (ss *session) decide(req *controllerv1.SessionRequest) {
	defer ss.recoverPanic(func() {})
	// A goodbye must be decided although its stream ends.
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
		ss.Logger.Warn("a heartbeat was not decided", "broker", req.GetBrokerId(), "error", err)
	}
	if v.Gone {
		ss.Loop.Sessions().Closed(req.GetBrokerId(), req.GetBrokerEpoch())
	}
	if err := ss.respond(req.GetBrokerId(), v.Response); err != nil {
		ss.abort(err)
	}
}

// respond queues an answer and sends it, unless somebody sends already: he will send this one, too. Mostly it is the goroutine
// that received the heartbeat, and no other has to run for it: while garbage is collected each that allocates must help first,
// which costs more than the heartbeat. A broker that does not read its answers is heard no longer when gRPC takes no more of them,
// and its session ends; one that leaves so many waiting here is cut off.
func (ss *session) respond(broker int32, resp *controllerv1.SessionResponse) error {
	select {
	case ss.responses <- resp:
	default:
		return ss.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED, "%d answers to broker %d wait unread", maxUnsent, broker)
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
			ss.end(err) // and then the stream, which the receiving goroutine hears
			return nil
		}
	}
	return nil
}
