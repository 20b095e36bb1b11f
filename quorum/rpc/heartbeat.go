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

// HeartbeatCoalescer is what the edge of an active controller knows of brokers: their open sessions, and whose heartbeat is being
// decided. It says what becomes of each heartbeat. It has no lock, clock or goroutine: the server keeps it behind a
// mutex, a simulator calls it as it is. T is what its owner needs to have a heartbeat decided.
//
// One heartbeat of each broker is decided at a time, whatever the number of its sessions: the next one asks again. A
// goodbye is said only once, and waits.
type HeartbeatCoalescer[T any] struct {
	// deciding holds the brokers with a heartbeat that is being decided, each with the goodbye that waits behind it.
	deciding map[int32]pendingGoodbye[T]
	// open counts the sessions of each broker: only the end of the last one says something.
	open map[int32]int
}

// pendingGoodbye is a goodbye that is decided next, if there is one.
type pendingGoodbye[T any] struct {
	goodbye T
	present bool
}

// NewHeartbeatCoalescer makes an empty Desk.
func NewHeartbeatCoalescer[T any]() *HeartbeatCoalescer[T] {
	return &HeartbeatCoalescer[T]{deciding: map[int32]pendingGoodbye[T]{}, open: map[int32]int{}}
}

// BrokerSession is what the Desk has to remember of one session.
type BrokerSession struct {
	// broker is set by the first heartbeat. The epoch is that of the last one, which said goodbye if leaving is set.
	broker  int32
	begun   bool
	epoch   int64
	leaving bool
}

// Action is what becomes of a heartbeat.
type Action int

// The fates.
const (
	// Answered: Handling.Answer goes out.
	Respond Action = iota
	// ToDecide: the owner has the heartbeat decided now, and after it whatever Decided returns.
	Decide
	// Waits: the heartbeat is a goodbye; Decided will return it.
	Wait
	// Refused: Handling.Refusal ends the session.
	Reject
)

// Handling is what the Desk says of a heartbeat.
type Handling struct {
	Action Action
	// RenewsSession tells that its arrival counts for the broker's session in liveness.
	RenewsSession bool
	Response      *controllerv1.SessionResponse
	Refusal       *controller.Refusal
}

// Accept takes a heartbeat that arrived in a session; call is kept, or to be used, where it has to be decided.
func (d *HeartbeatCoalescer[T]) Accept(s *BrokerSession, img *fsm.Image, req *controllerv1.SessionRequest, call T) Handling {
	id := req.GetBrokerId()
	if s.begun && s.broker != id {
		return Handling{Action: Reject, Refusal: &controller.Refusal{
			Code:    controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			Message: fmt.Sprintf("a heartbeat of broker %d came on the session of broker %d", id, s.broker),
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

// Decided ends the decision about a broker. It returns the goodbye that came meanwhile and is to be decided now.
func (d *HeartbeatCoalescer[T]) Decided(broker int32) (goodbye T, ok bool) {
	next := d.deciding[broker]
	if !next.present {
		delete(d.deciding, broker)
		return goodbye, false
	}
	d.deciding[broker] = pendingGoodbye[T]{}
	return next.goodbye, true
}

// End notes the end of a session; byPeer tells that its broker ended it. It returns the broker and the epoch that may be
// gone: it ended its last session without a goodbye.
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

// HeartbeatResult is what a decision about a heartbeat leads to.
type HeartbeatResult struct {
	Response *controllerv1.SessionResponse
	// NotActive tells that this node is not active any more: there is no answer, and the session ends.
	NotActive bool
	// Gone tells that a goodbye was not decided: the broker is gone without one.
	Gone bool
}

// NewHeartbeatResult makes an answer of what a decision returned. What could not be decided now is answered with the state as it is:
// the next heartbeat asks again.
func NewHeartbeatResult(img *fsm.Image, req *controllerv1.SessionRequest, decided *controllerv1.SessionResponse, err error) HeartbeatResult {
	switch {
	case active.IsRefused(err, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER):
		return HeartbeatResult{NotActive: true}
	case err != nil:
		return HeartbeatResult{Response: currentStateResponse(img, req), Gone: req.GetGoodbye() && registered(img, req.GetBrokerId(), req.GetBrokerEpoch())}
	}
	return HeartbeatResult{Response: decided}
}

// registered tells whether the image has this broker in this broker epoch, which no earlier lineage gave it.
func registered(img *fsm.Image, id int32, epoch int64) bool {
	b, ok := img.Broker(id)
	return ok && b.Epoch == epoch && epoch != fsm.VoidEpoch
}

// unchangedResponse answers a heartbeat that changes nothing.
func unchangedResponse(img *fsm.Image, req *controllerv1.SessionRequest) *controllerv1.SessionResponse {
	env := &controller.Env{Now: time.UnixMilli(img.LastBatchTimeMs()), Limits: controller.DefaultLimits(), Cause: &metadatav1.Cause{}}
	resp := controller.Heartbeat(img, env, req).Reply
	if resp.GetMetadataOffset() == 0 {
		resp.MetadataOffset = img.AppliedOffset()
	}
	return resp
}

// currentStateResponse answers a heartbeat with the broker's state in the image.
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
