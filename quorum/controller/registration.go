package controller

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxRegistrationBytes bounds a registration record, including its host names (I20).
const maxRegistrationBytes = 64 << 10

// RegisterBroker implements Kafka's BrokerRegistration (KIP-631).
//
// A new incarnation (a new process) starts fenced. Its broker epoch is the metadata offset of its registration record,
// so "caught up" is a single comparison with the offset in its heartbeats
// (docs/internals/design/metadata.md#broker-epochs).
//
// If the same incarnation registers again, for example after a lost response, it keeps its epoch and its state. After a
// restore it gets a new epoch.
func RegisterBroker(img *fsm.Image, env *Env, req *controllerv1.RegisterRequest) Decision[*controllerv1.RegisterResponse] {
	if refusal := env.checkRegistration(img, req); refusal != nil {
		if refusal.Code != controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED {
			refusal.registrant = proto.Int32(req.GetBrokerId())
		}
		return Decision[*controllerv1.RegisterResponse]{Refused: refusal}
	}
	records, why := env.register(img, req)
	rec := records[len(records)-1].GetRegisterBroker()
	if size := proto.Size(rec); size > maxRegistrationBytes {
		return refuse[*controllerv1.RegisterResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
			"the registration of broker %d has %d bytes, but the limit is %d; use fewer or shorter listeners", rec.GetBrokerId(), size, maxRegistrationBytes)
	}
	was, _ := img.Broker(req.GetBrokerId())
	epoch, now := rec.GetBrokerEpoch(), env.Now
	return Decision[*controllerv1.RegisterResponse]{
		Batches: env.batches(img, why, records),
		Reply: &controllerv1.RegisterResponse{
			BrokerEpoch:      epoch,
			MetadataOffset:   epoch,
			ClusterId:        img.ClusterID(),
			SessionTimeoutMs: env.Liveness.SessionTimeout().Milliseconds(),
		},
		Update: func(s *SoftState) {
			s.Liveness.Touch(req.GetBrokerId(), epoch, unknownOffset, now)
			s.Liveness.noteRegistration(was, req)
		},
	}
}

// register returns the records of a registration. The old incarnation leaves its ISRs first, and the RegisterBroker
// record is last.
//
// For example, broker 1 restarts before it was fenced, and the next metadata offset is 200:
//
//	200   PartitionChange foo-0   leader 1 -> 2, ISR [1 2 3] -> [2 3]
//	201   PartitionChange foo-1   ISR [2 3 1] -> [2 3]
//	202   RegisterBroker 1        epoch 202, fenced
//
// The broker is unfenced only after it has applied offset 202. By then it has also seen that it no longer leads foo-0.
// The epoch is computed by counting records, so none may be inserted afterwards. The fold would reject the result.
func (e *Env) register(img *fsm.Image, req *controllerv1.RegisterRequest) ([]*metadatav1.Record, *metadatav1.Reason) {
	rec := &metadatav1.RegisterBroker{
		BrokerId:      req.GetBrokerId(),
		IncarnationId: req.GetIncarnationId(),
		Listeners:     req.GetListeners(),
		Features:      req.GetFeatures(),
		Rack:          req.Rack,
		Directories:   req.GetDirectories(),
	}
	if cordoned := among(uuidsOf(req.GetDirectories()), req.GetCordonedDirectories()); len(cordoned) > 0 {
		rec.CordonedDirectories = directoryIDs(cordoned).GetUuids()
	}
	was, known := img.Broker(req.GetBrokerId())
	if known {
		rec.Hold = was.Hold
	}
	if img.Removing(req.GetBrokerId()) && rec.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED {
		rec.Hold = metadatav1.BrokerHold_BROKER_HOLD_DRAINED
	}
	var records []*metadatav1.Record
	var why *metadatav1.Reason
	if known && was.Epoch != fsm.VoidEpoch && bytes.Equal(was.IncarnationID.Bytes(), req.GetIncarnationId()) {
		rec.BrokerEpoch, rec.Fenced, rec.InControlledShutdown = was.Epoch, was.Fenced, was.InControlledShutdown
		records = e.leaveDirectories(img, was, droppedDirectories(was, req))
		why = reason("broker_amended", "broker %d registered again without a restart", was.ID)
	} else {
		silent := e.silentWith(img, was)
		records = slices.Collect(e.leave(img, append(idsOf(silent), req.GetBrokerId()), lostBy(was, known, req)))
		records = append(records, fencings(silent)...)
		records = append(records, e.clusterMinISR(img, req)...)
		rec.BrokerEpoch, rec.Fenced = img.NextOffset()+int64(len(records)), true
		why = registrationReason(was, known, silent, req)
		if _, ok := img.Controller(req.GetBrokerId()); ok {
			why.Text += "; a quorum node has the same node.id"
		}
	}
	return append(records, &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: rec}}), why
}

// clusterMinISR returns the record that gives the cluster a min.insync.replicas, if it has none. An ELR is valid only if
// the controller and all leaders use the same value (KIP-966).
//
// This happens at the first registration and not at init. The cluster's value overrides the brokers' files, and the
// controller's file often lacks it. The higher of the broker's value and the controller's is used.
func (e *Env) clusterMinISR(img *fsm.Image, req *controllerv1.RegisterRequest) []*metadatav1.Record {
	cluster := fsm.BrokerResource("")
	if _, ok := img.ConfigValue(cluster, topicconfig.MinInSyncReplicas); ok || req.GetMinInsyncReplicas() < 1 {
		return nil
	}
	minISR := max(req.GetMinInsyncReplicas(), e.Defaults.Topics.MinInSyncReplicas())
	return []*metadatav1.Record{configRecord(cluster, topicconfig.MinInSyncReplicas, fmt.Sprint(minISR), true)}
}

// silentWith returns the brokers that probably died together with a restarting broker. They are fenced in the same
// decision.
//
// Example: three brokers are killed, and brokers 2 and 3 restart. If each left the ISR [1 2 3] separately, the ISR
// would become [1]. The partition would wait for broker 1, although it never acknowledged a record alone.
func (e *Env) silentWith(img *fsm.Image, was *fsm.Broker) []*fsm.Broker {
	if was == nil || was.Fenced {
		return nil
	}
	var silent []*fsm.Broker
	for b := range img.Brokers() {
		if b.ID != was.ID && !b.Fenced && e.Liveness.silence(b, e.Now) == silenceLong {
			silent = append(silent, b)
		}
	}
	return silent
}

func idsOf(brokers []*fsm.Broker) []int32 {
	ids := make([]int32, len(brokers))
	for i, b := range brokers {
		ids[i] = b.ID
	}
	return ids
}

// lostBy returns what a registering broker may have lost, or nil if its logs are complete. The proof is either the
// broker epoch saved at a clean shutdown (KIP-966), or an unchanged boot id.
//
//	how the broker returns                         result            stays in ELRs
//	after a clean shutdown                         nil               yes
//	killed; same boot id and directories           nil               yes
//	after a power cut                              lostUnflushed     no
//	after a crash, without one of its directories  lostDirectories   no
//	with an id that is not registered              lostEverything    no
//
// The distinction is needed because replicas acknowledge records before they flush them. Fencing cannot make
// it: at that time a power cut looks the same as a network failure.
func lostBy(was *fsm.Broker, known bool, req *controllerv1.RegisterRequest) *logLoss {
	if known && (req.GetPreviousBrokerEpoch() == was.Epoch || onlyProcessDied(was, req)) {
		return nil
	}
	if !known {
		return &logLoss{broker: req.GetBrokerId(), kind: lostEverything}
	}
	if len(droppedDirectories(was, req)) > 0 {
		return &logLoss{broker: was.ID, kind: lostDirectories}
	}
	return &logLoss{broker: was.ID, kind: lostUnflushed}
}

// onlyProcessDied reports whether a broker crashed without a reboot and kept all its directories. Its unflushed writes
// then survived in the page cache.
func onlyProcessDied(was *fsm.Broker, req *controllerv1.RegisterRequest) bool {
	return req.IntactSinceBrokerEpoch != nil && req.GetIntactSinceBrokerEpoch() <= was.Epoch && len(droppedDirectories(was, req)) == 0
}

func registrationReason(was *fsm.Broker, known bool, silent []*fsm.Broker, req *controllerv1.RegisterRequest) *metadatav1.Reason {
	why := startReason(was, known, req)
	for i, b := range silent[:min(len(silent), maxNamedInReason)] {
		if i == 0 {
			why.Text += "; also fenced for missing heartbeats: broker "
		} else {
			why.Text += ", "
		}
		why.Text += strconv.Itoa(int(b.ID))
	}
	if more := len(silent) - maxNamedInReason; more > 0 {
		why.Text += fmt.Sprintf(" and %d more", more)
	}
	return why
}

func startReason(was *fsm.Broker, known bool, req *controllerv1.RegisterRequest) *metadatav1.Reason {
	switch {
	case known && was.Epoch == fsm.VoidEpoch:
		return reason("broker_registered", "broker %d registered after a restore", was.ID)
	case !known:
		return reason("broker_registered", "broker %d registered as a new broker", req.GetBrokerId())
	case req.GetPreviousBrokerEpoch() == was.Epoch:
		return reason("broker_registered", "broker %d restarted after a clean stop", was.ID)
	case onlyProcessDied(was, req):
		return reason("broker_registered", "broker %d restarted after a process crash; its logs are complete", was.ID)
	}
	return reason("broker_registered", "broker %d restarted without a clean stop", was.ID)
}
