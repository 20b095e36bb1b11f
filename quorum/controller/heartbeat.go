package controller

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// brokerState is a broker's lifecycle state as the controller sees it (Kafka's BrokerControlState).
//
//	              caught up, ready          leads something, wants to stop
//	FENCED ------------------------> UNFENCED ------------------> CONTROLLED SHUTDOWN
//	  ^  \                            /    \                        |  leads nothing, and every
//	  |   \ wants to stop            /      \ wants to stop,        |  active broker knows it
//	  |    \                        /        \ leads nothing        v
//	  |     `------------------------------------------------> SHUTDOWN NOW
//	  `--- not ready, session over --'
type brokerState int

const (
	stateFenced brokerState = iota
	stateUnfenced
	stateControlledShutdown
	stateShutdownNow
)

func stateOf(b *fsm.Broker) brokerState {
	switch {
	case b.Fenced:
		return stateFenced
	case b.InControlledShutdown:
		return stateControlledShutdown
	}
	return stateUnfenced
}

// isCaughtUp reports whether a broker has applied its own registration. The end of the log would be a moving target,
// which a broker in a busy cluster might never reach.
func isCaughtUp(b *fsm.Broker, req *controllerv1.SessionRequest) bool {
	return req.GetMetadataOffset() >= b.Epoch
}

// NeedsDecision reports whether a heartbeat must go through the active controller's queue. Nearly all heartbeats change
// nothing. For those, the session's goroutine calls [Heartbeat] directly, with any image and no soft state, so a long
// queue cannot delay them.
//
// An outdated image does no harm here. Every heartbeat repeats what the broker wants, so a change that is missed now is
// found with the next one.
func NeedsDecision(img *fsm.Image, req *controllerv1.SessionRequest) bool {
	b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch())
	if !ok {
		return false
	}
	if reportsDirectoryChange(b, req) {
		return true
	}
	switch stateOf(b) {
	case stateFenced:
		return req.GetGoodbye() || mayUnfence(img, b, req)
	case stateUnfenced:
		return req.GetGoodbye() || req.GetWantFence() || req.GetWantShutDown()
	case stateControlledShutdown, stateShutdownNow:
	}
	return true
}

func mayUnfence(img *fsm.Image, b *fsm.Broker, req *controllerv1.SessionRequest) bool {
	// A broker must restart to leave controlled shutdown, or to replace its last directory.
	if len(b.Directories) == 0 || b.InControlledShutdown || b.HeldFenced() {
		return false
	}
	if req.GetGoodbye() || req.GetWantShutDown() || req.GetWantFence() || !isCaughtUp(b, req) {
		return false
	}
	// Another broker may have registered this address while b was paused or disconnected.
	rival, _ := img.AddressRival(b)
	return rival == nil
}

// Heartbeat implements Kafka's BrokerHeartbeat. It fences or unfences the broker, advances its controlled shutdown, or
// records changes of its directories.
func Heartbeat(img *fsm.Image, env *Env, req *controllerv1.SessionRequest) Decision[*controllerv1.SessionResponse] {
	b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch())
	if !ok {
		return Decision[*controllerv1.SessionResponse]{Reply: &controllerv1.SessionResponse{
			Sequence:        req.GetSequence(),
			Error:           staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch()),
			IsFenced:        true,
			ControllerEpoch: img.ControllerEpoch(),
		}}
	}
	d := env.heartbeat(img, b, req)
	d.Reply.Sequence, d.Reply.IsCaughtUp, d.Reply.ControllerEpoch = req.GetSequence(), isCaughtUp(b,
		req), img.ControllerEpoch()
	d.Reply.MayBeReplaced = mayBeReplaced(img, b)
	return d
}

// heartbeat handles directory changes first and leaves the state change to the next heartbeat. That way a broker is
// never unfenced with a failed directory. A goodbye is handled immediately, because no heartbeat follows it.
func (e *Env) heartbeat(img *fsm.Image, b *fsm.Broker, req *controllerv1.SessionRequest) Decision[*controllerv1.SessionResponse] {
	if reportsDirectoryChange(b, req) && !req.GetGoodbye() {
		return e.updateDirectories(img, b, req)
	}
	next := e.nextState(img, b, req)
	d := e.transition(img, b, next, req)
	d.Reply = &controllerv1.SessionResponse{
		IsFenced:       next == stateFenced || next == stateShutdownNow,
		ShouldShutDown: next == stateShutdownNow,
	}
	return d
}

// currentRegistration returns a broker's registration and reports whether epoch is its current epoch (I19). A
// registration from before a restore matches no epoch.
func currentRegistration(img *fsm.Image, id int32, epoch int64) (*fsm.Broker, bool) {
	b, ok := img.Broker(id)
	return b, ok && b.Epoch == epoch && epoch != fsm.VoidEpoch
}

// staleBroker returns the error for an outdated broker epoch. b is nil if the broker is not registered.
func staleBroker(b *fsm.Broker, id int32, epoch int64) *controllerv1.Error {
	const stale = controllerv1.ErrorCode_ERROR_CODE_STALE_BROKER_EPOCH
	switch {
	case b == nil:
		return itemError(stale, "broker %d is not registered", id)
	case b.Epoch == fsm.VoidEpoch:
		return itemError(stale, "broker %d has not registered since the metadata was restored; it must register again", id)
	}
	return itemError(stale, "broker %d is registered with broker epoch %d, not %d", id, b.Epoch, epoch)
}

// nextState follows Kafka's BrokerHeartbeatManager.calculateNextBrokerState. Skiff adds the goodbye, a last heartbeat
// that ends the session so that the next process need not wait for it to expire.
func (e *Env) nextState(img *fsm.Image, b *fsm.Broker, req *controllerv1.SessionRequest) brokerState {
	now := stateOf(b)
	switch {
	case req.GetGoodbye():
		return stateShutdownNow
	case now == stateFenced && req.GetWantShutDown():
		return stateShutdownNow
	case now == stateFenced && mayUnfence(img, b, req):
		return stateUnfenced
	case now == stateUnfenced && req.GetWantFence() && req.GetWantShutDown():
		return stateShutdownNow
	case now == stateUnfenced && req.GetWantFence():
		return stateFenced
	case now == stateUnfenced && req.GetWantShutDown() && img.NumLedBy(b.ID) > 0:
		return stateControlledShutdown
	case now == stateUnfenced && req.GetWantShutDown():
		return stateShutdownNow
	case now == stateControlledShutdown && img.NumLedBy(b.ID) == 0 &&
		e.handedOver(img, b.ID) && !e.redirectsProducers(img, b.ID):
		return stateShutdownNow
	}
	return now
}

// transition returns the decision that moves the broker to its next state.
func (e *Env) transition(img *fsm.Image, b *fsm.Broker, next brokerState, req *controllerv1.SessionRequest) Decision[*controllerv1.SessionResponse] {
	var d Decision[*controllerv1.SessionResponse]
	switch next {
	case stateFenced, stateShutdownNow:
		if !b.Fenced {
			d.Batches = e.splitBatches(img, fenceReason(b, req), e.fence(img, []*fsm.Broker{b}))
		}
		if !b.Fenced || req.GetGoodbye() {
			d.Update = afterFencing(b.ID, req.GetGoodbye())
		}
	case stateUnfenced:
		if b.Fenced {
			now := e.Now
			d.Batches, d.Update = e.unfence(img, b), func(s *SoftState) { s.Liveness.noteUnfenced(b.ID, now) }
		}
	case stateControlledShutdown:
		records := e.beginShutdown(img, b)
		why := reason("controlled_shutdown", "broker %d began a controlled shutdown", b.ID)
		d.Batches = e.batches(img, why, records)
		offset, now := img.AppliedOffset()+int64(len(records)), e.Now
		d.Update = func(s *SoftState) { s.Liveness.SetControlledShutdownOffset(b.ID, offset, now) }
	}
	return d
}

func afterFencing(broker int32, goodbye bool) func(*SoftState) {
	return func(s *SoftState) {
		s.Liveness.ClearControlledShutdownOffset(broker)
		if goodbye {
			s.Liveness.Forget(broker)
		}
	}
}

func fenceReason(b *fsm.Broker, req *controllerv1.SessionRequest) *metadatav1.Reason {
	switch {
	case req.GetGoodbye():
		return reason("broker_goodbye", "broker %d shut down and ended its session", b.ID)
	case req.GetWantFence() && req.GetWantShutDown():
		return reason("broker_wants_fence", "broker %d asked to be fenced and to stop", b.ID)
	case req.GetWantFence():
		return reason("broker_wants_fence", "broker %d asked to be fenced", b.ID)
	}
	return reason("broker_stopped", "broker %d is shutting down and leads no partitions", b.ID)
}

// fence yields the records that fence brokers. Partition changes come first, because a fenced broker must not lead
// (I7).
func (e *Env) fence(img *fsm.Image, brokers []*fsm.Broker) iter.Seq[*metadatav1.Record] {
	return func(yield func(*metadatav1.Record) bool) {
		for rec := range e.leave(img, idsOf(brokers), nil) {
			if !yield(rec) {
				return
			}
		}
		for _, rec := range fencings(brokers) {
			if !yield(rec) {
				return
			}
		}
	}
}

// fencings returns the records that mark the brokers as fenced, without the partition changes.
func fencings(brokers []*fsm.Broker) []*metadatav1.Record {
	records := make([]*metadatav1.Record, len(brokers))
	for i, b := range brokers {
		records[i] = registrationChange(&metadatav1.BrokerRegistrationChange{BrokerId: b.ID, BrokerEpoch: b.Epoch, Fenced: proto.Bool(true)})
	}
	return records
}

// unfence returns the batches that unfence a broker and elect it for leaderless partitions. The registration comes
// first (I7). The broker joins other ISRs later, when their leaders see that it has caught up.
//
// If a failover commits only the first batch, no heartbeat repeats this decision, because the broker is already
// unfenced. [ElectLeaderless] holds the remaining elections.
func (e *Env) unfence(img *fsm.Image, b *fsm.Broker) []*metadatav1.Batch {
	records := []*metadatav1.Record{registrationChange(&metadatav1.BrokerRegistrationChange{
		BrokerId: b.ID, BrokerEpoch: b.Epoch, Fenced: proto.Bool(false),
	})}
	records = append(records, e.electLeaderless(img, activeWith(img, b.ID))...)
	return e.batches(img, reason("broker_unfenced", "broker %d has caught up and is ready", b.ID), records)
}

func registrationChange(rec *metadatav1.BrokerRegistrationChange) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: rec}}
}
