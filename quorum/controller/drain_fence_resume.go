package controller

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// HoldBroker drains, fences or resumes a broker for an operator. A hold survives heartbeats and restarts until the
// broker is resumed. Kafka has no such request (docs/internals/design/elections.md#holds).
//
// A drained broker keeps replicating and stays in its ISRs, so durability is not reduced. It leads only partitions that
// no other replica can lead. A fenced broker leaves its ISRs. The decision may span several batches; repeating the
// request completes an interrupted one.
//
// Draining a broker that is held fenced is refused, because it would unfence the broker as a side effect.
func HoldBroker(img *fsm.Image, env *Env, req *controllerv1.HoldBrokerRequest) Decision[*controllerv1.HoldBrokerResponse] {
	// Resuming is allowed before a restore is confirmed, because partitions may be waiting for the held broker's logs.
	// Fencing is not allowed, because it could cause unclean elections.
	refused := refuseUnconfirmed(img)
	if refused != nil && req.GetHold() != metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED {
		return Decision[*controllerv1.HoldBrokerResponse]{Refused: refused}
	}
	b, ok := img.Broker(req.GetBrokerId())
	switch {
	case !ok:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED,
			"broker %d is not registered; see `skiff broker list`", req.GetBrokerId())
	case b.Epoch == fsm.VoidEpoch:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED,
			"broker %d has not registered since the metadata was restored; start it and retry", b.ID)
	case b.HeldFenced() && req.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"broker %d was fenced by an operator, and draining would unfence it; run `skiff broker resume %d` first", b.ID, b.ID)
	case img.Removing(b.ID) && !b.HeldFenced() && req.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"broker %d is being removed; to keep it, run `skiff broker remove --cancel %d`", b.ID, b.ID)
	}
	h := &holding{img: img, env: env, broker: b, hold: req.GetHold()}
	var records []*metadatav1.Record
	var why *metadatav1.Reason
	switch req.GetHold() {
	case metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
		records, why = h.drain(), reason("broker_drained", "broker %d was drained by request", b.ID)
	case metadatav1.BrokerHold_BROKER_HOLD_FENCED:
		records, why = h.fence(), reason("broker_held_fenced", "broker %d was fenced by request", b.ID)
	case metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED:
		records, why = h.resume(), reason("broker_resumed", "broker %d was resumed by request", b.ID)
	default:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"invalid hold %d for broker %d; expected 0 (none), 1 (drained) or 2 (fenced)", req.GetHold(), b.ID)
	}
	d := Decision[*controllerv1.HoldBrokerResponse]{
		Batches: env.batches(img, why, records),
		Reply:   &controllerv1.HoldBrokerResponse{Already: len(records) == 0, RemainingLeaders: h.remaining},
	}
	if req.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_FENCED && !b.Fenced {
		d.Update = afterFencing(b.ID, false)
	}
	return d
}

// holding holds the state of one HoldBroker request.
type holding struct {
	img    *fsm.Image
	env    *Env
	broker *fsm.Broker
	// hold is the requested state.
	hold metadatav1.BrokerHold
	// alsoDrained lists the brokers that the same decision drains.
	alsoDrained []int32
	// remaining counts the partitions that a drained broker keeps leading because no other replica can.
	remaining int32
}

// drain returns the records of a drain. The hold comes first, so that a new controller can finish the elections.
func (h *holding) drain() []*metadatav1.Record {
	records := h.holdRecord(nil)
	moves := h.moveLeadersOff(h.broker.ID)
	h.remaining = int32(h.img.NumLedBy(h.broker.ID) - len(moves)) //nolint:gosec // no broker leads so many
	return append(records, moves...)
}

// fence returns the partition changes, followed by the registration change (I7).
func (h *holding) fence() []*metadatav1.Record {
	if h.broker.Fenced {
		return h.holdRecord(nil)
	}
	return append(h.env.leaveISRs(h.img, []int32{h.broker.ID}), h.holdRecord(proto.Bool(true))...)
}

// resume returns the records that return a drained or fenced broker to service. The broker takes over the partitions
// that drained brokers still lead. [BalanceLeaders] later returns its preferred partitions. A fenced broker is unfenced
// by its next heartbeat.
func (h *holding) resume() []*metadatav1.Record {
	if h.img.Removing(h.broker.ID) { // it was fenced, and the removal may need its records
		h.hold = metadatav1.BrokerHold_BROKER_HOLD_DRAINED
	}
	records := h.holdRecord(nil)
	for b := range h.img.Brokers() {
		if b.ID != h.broker.ID && b.Drained() && h.broker.Drained() {
			records = append(records, h.moveLeadersOff(b.ID)...)
		}
	}
	return records
}

// holdRecord returns the registration change, or nil if nothing changes.
func (h *holding) holdRecord(fenced *bool) []*metadatav1.Record {
	if h.broker.Hold == h.hold && fenced == nil {
		return nil
	}
	return []*metadatav1.Record{registrationChange(&metadatav1.BrokerRegistrationChange{
		BrokerId: h.broker.ID, BrokerEpoch: h.broker.Epoch, Fenced: fenced, Hold: h.hold.Enum(),
	})}
}

// moveLeadersOff elects other leaders for a drained broker's partitions, as if the requested hold were already applied.
func (h *holding) moveLeadersOff(drained int32) []*metadatav1.Record {
	var records []*metadatav1.Record
	mayLead := active(h.img)
	for id := range h.img.LedBy(drained) {
		p, ok := h.img.Partition(id)
		if !ok {
			continue
		}
		c := h.env.change(h.img, id, p, mayLead)
		c.drained = h.isDrained
		if rec := c.record(); rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	return records
}

func (h *holding) isDrained(id int32) bool {
	if id == h.broker.ID {
		return h.hold == metadatav1.BrokerHold_BROKER_HOLD_DRAINED
	}
	b, ok := h.img.Broker(id)
	return ok && b.Drained() || slices.Contains(h.alsoDrained, id)
}

// ledByDrained yields the partitions that drained brokers lead.
func ledByDrained(img *fsm.Image) iter.Seq[fsm.PartitionID] {
	return func(yield func(fsm.PartitionID) bool) {
		for b := range img.Brokers() {
			if !b.Drained() {
				continue
			}
			for id := range img.LedBy(b.ID) {
				if !yield(id) {
					return
				}
			}
		}
	}
}
