package controller

import (
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// refuseUnconfirmed refuses users' changes until an operator confirms a restore (I22). The wrong snapshot may have been
// restored, so nothing irreversible may happen yet. Brokers' requests skip this check, so partitions stay available.
func refuseUnconfirmed(img *fsm.Image) *Refusal {
	if img.Confirmed() {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED,
		"changes are refused because the restore (lineage %s) is not confirmed; check `skiff quorum awaiting`, then run `skiff quorum confirm`",
		img.Lineage().ID)
}

// ConfirmLineage confirms a restore, so that users' changes are accepted again. Repeating it changes nothing.
//
// The request names the lineage that the operator has checked, so it cannot confirm a later restore by accident. If the
// snapshot is older than __consumer_offsets or __transaction_state, the same batch recovers that topic.
func ConfirmLineage(img *fsm.Image, env *Env, req *controllerv1.ConfirmLineageRequest) Decision[*controllerv1.ConfirmLineageResponse] {
	is := img.Lineage().ID
	named, err := fsm.LineageIDFromProto(req.GetLineage())
	switch {
	case err != nil:
		return refuse[*controllerv1.ConfirmLineageResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"%v; the cluster has lineage %s", err, is)
	case named != is:
		return refuse[*controllerv1.ConfirmLineageResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"cannot confirm the restore with lineage %s, because the cluster has lineage %s; check `skiff quorum awaiting` again", named, is)
	}
	reply := &controllerv1.ConfirmLineageResponse{Already: img.Confirmed(), Awaiting: int32(img.NumAwaiting())} //nolint:gosec // no image has so many partitions
	if img.Confirmed() {
		return Decision[*controllerv1.ConfirmLineageResponse]{Reply: reply}
	}
	records := []*metadatav1.Record{{Kind: &metadatav1.Record_LineageConfirmed{LineageConfirmed: &metadatav1.LineageConfirmed{}}}}
	why := reason("lineage_confirmed", "the restore with lineage %s was confirmed", is)
	undelete := func(name string) *controllerv1.UndeleteTopicResponse {
		back, refused := env.lostInternalTopic(img, name)
		if refused != nil {
			why.Text += ", and " + name + " could not be recovered: " + refused.Message
		}
		if refused != nil || back == nil {
			return nil
		}
		records = append(records, back.records...)
		return back.reply
	}
	reply.Undeleted = undelete(fsm.OffsetsTopic)
	reply.UndeletedTransactions = undelete(fsm.TransactionsTopic)
	batches, refused := env.oneBatch(img, why, records)
	if refused != nil {
		return Decision[*controllerv1.ConfirmLineageResponse]{Refused: refused}
	}
	if req.GetValidateOnly() {
		batches = nil
	}
	return Decision[*controllerv1.ConfirmLineageResponse]{Batches: batches, Reply: reply}
}

// lostInternalTopic undeletes an internal topic from the brokers' strays. It returns nil if the topic exists or has no
// strays. This cannot wait until after the confirmation, because the first client would then create an empty topic with
// that name.
func (e *Env) lostInternalTopic(img *fsm.Image, name string) (*undeletion, *Refusal) {
	if _, alive := img.TopicByName(name); alive {
		return nil, nil
	}
	var last *strayTopic // if several topics had the name, use the most recent
	for _, t := range e.strays(img, nil) {
		if t.name == name && t.known == 0 && (last == nil || t.namedSince > last.namedSince) {
			last = t
		}
	}
	if last == nil {
		return nil, nil
	}
	u := newUndeletion(img, e, last)
	return u, u.decide()
}
