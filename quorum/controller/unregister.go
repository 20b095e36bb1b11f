package controller

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// UnregisterBroker implements Kafka's UnregisterBroker. The id stays in the replica lists until a reassignment removes
// it.
//
// It refuses a running broker, which would register again at once and without its hold. It also denies the broker's
// certificate, with which its holder could register again and read all credentials.
func UnregisterBroker(img *fsm.Image, env *Env, req *controllerv1.UnregisterBrokerRequest) Decision[*controllerv1.UnregisterBrokerResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.UnregisterBrokerResponse]{Refused: refused}
	}
	id := req.GetBrokerId()
	b, ok := img.Broker(id)
	if !ok {
		return refuse[*controllerv1.UnregisterBrokerResponse](
			controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED, "broker %d is not registered", id)
	}
	if env.Liveness.isRunning(b, env.Now) {
		return refuse[*controllerv1.UnregisterBrokerResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"broker %d is running%s, and would register again; stop it, and repeat the command (if it has just died, wait up to %s)",
			id, atAddress(b), env.Liveness.longTimeout)
	}
	reply := &controllerv1.UnregisterBrokerResponse{}
	records := slices.Collect(env.leave(img, []int32{id}, &logLoss{broker: id, kind: lostEverything}))
	if env.Certificates.Used && !req.GetKeepCertificate() {
		if denial, obstacle := env.denyBroker(img, id); denial != nil {
			records, reply.Denied = append(records, denial), denial.GetDeniedCertificate().GetName()
		} else {
			reply.Warning = fmt.Sprintf("the certificate of broker %d still works: %s", id, obstacle)
		}
	}
	records = append(records, unregisterRecord(b))
	return Decision[*controllerv1.UnregisterBrokerResponse]{
		Batches: env.batches(img, reason("broker_unregistered", "broker %d was unregistered by request", id), records),
		Reply:   reply,
		Update:  func(s *SoftState) { s.Liveness.Forget(id) },
	}
}

func unregisterRecord(b *fsm.Broker) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_UnregisterBroker{
		UnregisterBroker: &metadatav1.UnregisterBroker{BrokerId: b.ID, BrokerEpoch: b.Epoch},
	}}
}

// denyBroker returns the record that denies a broker's node name. Otherwise it returns the obstacle and the next step.
func (e *Env) denyBroker(img *fsm.Image, id int32) (denial *metadatav1.Record, obstacle string) {
	if e.Certificates.BrokerName == nil {
		return nil, "the certificates have no node names; run `skiff pki deny --cert FILE` with the broker's certificate"
	}
	name := e.Certificates.BrokerName(id)
	if _, shared := img.Controller(id); shared {
		return nil, fmt.Sprintf(
			"quorum node %d may use the same one; if it does not, or once it is removed, run `skiff pki deny %s`", id, name)
	}
	denial, refused := e.denialRecord(img, fsm.Denial{Name: name, Reason: "the broker was unregistered"})
	if refused != nil {
		return nil, fmt.Sprintf("%s; then run `skiff pki deny %s`", refused.Message, name)
	}
	return denial, ""
}
