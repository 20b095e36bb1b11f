package controller

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// HoldBroker keeps a broker from leading (DRAINED) or from serving at all (FENCED) until it is resumed, whatever its
// process says or how often it starts again. Kafka has no such request.
//
// A drained broker goes on following and stays in its ISRs; its leaderships move to other members, and it leads only
// where nobody else can. A fenced one leaves its ISRs. Like any fencing and shutdown the decision may span batches and can
// be made again after any of them: repeating it does what is left to do.
//
// A broker that is held fenced cannot be drained: that would let it serve again, which only a resumption may do.
func HoldBroker(img *fsm.Image, env *Env, req *controllerv1.HoldBrokerRequest) Decision[*controllerv1.HoldBrokerResponse] {
	// A restored broker that is held fenced may have the greatest logs, and their partitions wait for it: it is resumed also
	// before the lineage is confirmed, and its logs are elected like all others. A fence could cause unclean elections.
	if refused := refuseUnconfirmed(img); refused != nil && req.GetHold() != metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED {
		return Decision[*controllerv1.HoldBrokerResponse]{Refused: refused}
	}
	b, ok := img.Broker(req.GetBrokerId())
	switch {
	case !ok:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED,
			"broker %d is not registered; `skiff broker list` shows those that are", req.GetBrokerId())
	case b.Epoch == fsm.VoidEpoch:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED,
			"broker %d has not registered since the metadata was restored; repeat the request when it has", b.ID)
	case b.HeldFenced() && req.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
		return refuse[*controllerv1.HoldBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"broker %d is held fenced, and drained it would serve again; if it shall, `skiff broker resume %d` first", b.ID, b.ID)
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
			"hold %d of broker %d is unknown; it is 0 for none, 1 for drained or 2 for fenced", req.GetHold(), b.ID)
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

// holding is one HoldBroker request on its way to a decision.
type holding struct {
	img    *fsm.Image
	env    *Env
	broker *fsm.Broker
	// hold that the broker shall have.
	hold metadatav1.BrokerHold
	// remaining counts the leaderships that a drained broker keeps because nobody else can take them.
	remaining int32
}

// drain makes the records of a drain: the hold first, because the elections depend on it.
func (h *holding) drain() []*metadatav1.Record {
	records := h.holdRecord(nil)
	moves := h.moveLeadersOff(h.broker.ID)
	h.remaining = int32(h.img.NumLedBy(h.broker.ID) - len(moves)) //nolint:gosec // no broker leads so many
	return append(records, moves...)
}

// fence makes the records of a fencing: partition changes first, the registration last.
func (h *holding) fence() []*metadatav1.Record {
	if h.broker.Fenced {
		return h.holdRecord(nil)
	}
	return append(h.env.leaveISRs(h.img, []int32{h.broker.ID}), h.holdRecord(proto.Bool(true))...)
}

// resume makes the records that end a hold. Other brokers that are drained give up what this one may lead from now on. It
// gets back what it is preferred for like any broker that comes back; and one that was held fenced is unfenced by its next
// heartbeat.
func (h *holding) resume() []*metadatav1.Record {
	records := h.holdRecord(nil)
	for b := range h.img.Brokers() {
		if b.ID != h.broker.ID && b.Drained() && h.broker.Drained() {
			records = append(records, h.moveLeadersOff(b.ID)...)
		}
	}
	return records
}

// holdRecord is the record of the hold, none if the broker has it.
func (h *holding) holdRecord(fenced *bool) []*metadatav1.Record {
	if h.broker.Hold == h.hold && fenced == nil {
		return nil
	}
	return []*metadatav1.Record{registrationChange(&metadatav1.BrokerRegistrationChange{
		BrokerId: h.broker.ID, BrokerEpoch: h.broker.Epoch, Fenced: fenced, Hold: h.hold.Enum(),
	})}
}

// moveLeadersOff moves the leaderships of a drained broker to whoever else can lead, seen from after the hold.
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
	return ok && b.Drained()
}

// ledByDrained yields what drained brokers lead.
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
