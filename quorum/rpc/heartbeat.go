package rpc

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// HeartbeatCoalescer chooses how each broker heartbeat is handled, and tracks the brokers' open sessions.
//
// Most heartbeats change nothing and get their response from the applied image. Of the others, only one per broker goes
// to the controller at a time, so that heartbeats cannot fill its queue. Skipping one is safe, because the next
// heartbeat repeats the request. The exception is the goodbye, a broker's final heartbeat, which waits for its turn.
//
// It has no lock, clock or goroutine, so the simulator can use it directly. T is whatever the caller needs to submit a
// heartbeat to the controller.
type HeartbeatCoalescer[T any] struct {
	// deciding has an element for each broker with a heartbeat in the controller.
	deciding map[int32]pendingGoodbye[T]
	// open counts each broker's sessions. A broker counts as disconnected only when the last one closes.
	open map[int32]int
}

// pendingGoodbye is an optional goodbye that waits for the current decision.
type pendingGoodbye[T any] struct {
	goodbye T
	present bool
}

// NewHeartbeatCoalescer returns a coalescer without sessions.
func NewHeartbeatCoalescer[T any]() *HeartbeatCoalescer[T] {
	return &HeartbeatCoalescer[T]{deciding: map[int32]pendingGoodbye[T]{}, open: map[int32]int{}}
}

// BrokerSession is the coalescer's state for one session stream.
type BrokerSession struct {
	// broker and begun are set by the first heartbeat. epoch and leaving come from the latest one.
	broker  int32
	begun   bool
	epoch   int64
	leaving bool
}

// Action is what the caller of Accept must do with a heartbeat.
type Action int

const (
	// Respond means that the caller sends Handling.Response.
	Respond Action = iota
	// Decide means that the caller submits the heartbeat to the controller and then calls Decided.
	Decide
	// Wait means that the caller does nothing yet. This is the broker's final heartbeat, and an earlier one is still
	// being decided. Decided returns the final one when its turn comes.
	Wait
	// Reject means that the caller closes the session with Handling.Refusal.
	Reject
)

// Handling is the result of Accept.
type Handling struct {
	Action Action
	// RenewsSession is set if the heartbeat resets the broker's session timeout.
	RenewsSession bool
	Response      *controllerv1.SessionResponse
	Refusal       *controller.Refusal
}

// Accept classifies a heartbeat that arrived on session s. If the action is Wait, it keeps call for Decided.
func (d *HeartbeatCoalescer[T]) Accept(s *BrokerSession, img *fsm.Image, req *controllerv1.SessionRequest, call T) Handling {
	id := req.GetBrokerId()
	if s.begun && s.broker != id {
		return Handling{Action: Reject, Refusal: &controller.Refusal{
			Code:    controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			Message: fmt.Sprintf("received a heartbeat of broker %d on the session of broker %d", id, s.broker),
		}}
	}
	if !s.begun {
		s.broker, s.begun = id, true
		d.open[id]++
	}
	s.epoch, s.leaving = req.GetBrokerEpoch(), req.GetGoodbye()
	h := Handling{RenewsSession: registered(img, id, s.epoch) && !s.leaving}
	if !controller.NeedsDecision(img, req) {
		h.Response = unchangedResponse(img, req)
		return h
	}
	switch next, busy := d.deciding[id]; {
	case !busy:
		d.deciding[id] = pendingGoodbye[T]{}
		h.Action = Decide
	case s.leaving && !next.present:
		d.deciding[id] = pendingGoodbye[T]{goodbye: call, present: true}
		h.Action = Wait
	default:
		h.Response = currentStateResponse(img, req)
	}
	return h
}

// Decided marks the broker's current decision as complete. If a goodbye is waiting, the caller must submit it next.
func (d *HeartbeatCoalescer[T]) Decided(broker int32) (goodbye T, ok bool) {
	next := d.deciding[broker]
	if !next.present {
		delete(d.deciding, broker)
		return goodbye, false
	}
	d.deciding[broker] = pendingGoodbye[T]{}
	return next.goodbye, true
}

// End records that a session has closed; byPeer is true if the broker closed it. gone is true if that was the broker's
// last session and it sent no goodbye, which suggests that the broker has died.
func (d *HeartbeatCoalescer[T]) End(s *BrokerSession, img *fsm.Image, byPeer bool) (broker int32, epoch int64, gone bool) {
	if !s.begun {
		return -1, -1, false
	}
	s.begun = false
	d.open[s.broker]--
	others := d.open[s.broker]
	if others == 0 {
		delete(d.open, s.broker)
	}
	return s.broker, s.epoch, byPeer && others == 0 && !s.leaving && registered(img, s.broker, s.epoch)
}

// HeartbeatResult describes what to do after the controller has processed a heartbeat.
type HeartbeatResult struct {
	Response *controllerv1.SessionResponse
	// NotActive is set if this node is no longer the active controller. The session must close without a response.
	NotActive bool
	// Gone is set if the broker's final heartbeat could not be processed. The caller must then treat the end of the
	// session as an unexpected disconnect.
	Gone bool
}

// NewHeartbeatResult interprets the controller's result. After a temporary error the response carries the broker's
// current state, and the next heartbeat retries.
func NewHeartbeatResult(img *fsm.Image, req *controllerv1.SessionRequest, decided *controllerv1.SessionResponse, err error) HeartbeatResult {
	switch {
	case active.IsRefused(err, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER):
		return HeartbeatResult{NotActive: true}
	case err != nil:
		return HeartbeatResult{Response: currentStateResponse(img, req), Gone: req.GetGoodbye() &&
			registered(img, req.GetBrokerId(), req.GetBrokerEpoch())}
	}
	return HeartbeatResult{Response: decided}
}

// registered reports whether the broker is registered with this epoch. Registrations from before a restore do not
// count.
func registered(img *fsm.Image, id int32, epoch int64) bool {
	b, ok := img.Broker(id)
	return ok && b.Epoch == epoch && epoch != fsm.VoidEpoch
}

// unchangedResponse returns the response to a heartbeat that changes nothing.
func unchangedResponse(img *fsm.Image, req *controllerv1.SessionRequest) *controllerv1.SessionResponse {
	env := &controller.Env{Now: time.UnixMilli(img.LastBatchTimeMs()), Limits: controller.DefaultLimits(), Cause: &metadatav1.Cause{}}
	resp := controller.Heartbeat(img, env, req).Reply
	if resp.GetMetadataOffset() == 0 {
		resp.MetadataOffset = img.AppliedOffset()
	}
	return resp
}

// currentStateResponse returns the broker's state in the image, ignoring what the heartbeat requests.
func currentStateResponse(img *fsm.Image, req *controllerv1.SessionRequest) *controllerv1.SessionResponse {
	resp := &controllerv1.SessionResponse{
		Sequence:        req.GetSequence(),
		IsFenced:        true,
		ControllerEpoch: img.ControllerEpoch(),
		MetadataOffset:  img.AppliedOffset(),
	}
	if b, ok := img.Broker(req.GetBrokerId()); ok {
		resp.IsFenced = b.Fenced
		resp.IsCaughtUp = req.GetMetadataOffset() >= b.Epoch
	}
	return resp
}
