package controller

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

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
			"the registration of broker %d has %d bytes, but the limit is %d; use fewer or shorter listeners",
			rec.GetBrokerId(), size, maxRegistrationBytes)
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

// clusterMinISR returns the record that gives the cluster a min.insync.replicas, if it has none. An ELR is valid only
// if the controller and all leaders use the same value (KIP-966).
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
	return req.IntactSinceBrokerEpoch != nil &&
		req.GetIntactSinceBrokerEpoch() <= was.Epoch && len(droppedDirectories(was, req)) == 0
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

// The checks below stop two processes from using one identity or one address. A conflict with another
// broker is refused with DUPLICATE_BROKER_REGISTRATION. Brokers retry that code for longer than a session, because the
// other process may just have died.

// checkNotACopy refuses a process that runs on a copy of a running broker's log directory.
//
// A new incarnation with the old directory ids is normally a restart, and replaces the old one without delay. A copy
// has the same ids. Without this check, the two processes would take the registration from each other forever.
//
// For example, B is a clone of the running broker A, with the same address:
//
//  1. B registers. It looks like a restart and is accepted.
//  2. A's next heartbeat has a stale epoch, so A registers again. A dead process could not do that, so the id is now
//     contested.
//  3. B registers again and is refused for as long as A stays connected.
func (e *Env) checkNotACopy(img *fsm.Image, req *controllerv1.RegisterRequest, incarnation fsm.UUID) *Refusal {
	was, ok := img.Broker(req.GetBrokerId())
	if !ok || was.IncarnationID == incarnation || lostBy(was, true, req) == nil || !e.Liveness.isConnected(was, e.Now) {
		return nil
	}
	// A copy that also advertises the same address looks like a restart, until the replaced process registers again.
	if slices.EqualFunc(was.Listeners, req.GetListeners(), sameListener) && !e.Liveness.takeovers[was.ID].contested {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION,
		"broker id %d is in use by a running process%s with the same log directory id, so one directory is a copy of the other; "+
			"start a new broker with an empty directory and its own node.id", was.ID, atAddress(was))
}

func atAddress(b *fsm.Broker) string {
	if len(b.Listeners) == 0 {
		return ""
	}
	return " at " + b.Listeners[0].Address()
}

// checkAddressesFree refuses an advertised address that belongs to a running broker or to a quorum node. Clients and
// followers would connect to that process, and every partition that the new broker leads would be unreachable.
func (e *Env) checkAddressesFree(img *fsm.Image, id int32, listeners []fsm.Listener) *Refusal {
	for other := range img.Brokers() {
		if other.ID == id || other.Fenced && !e.Liveness.isConnected(other, e.Now) {
			continue
		}
		if address, shared := fsm.SharedAddress(listeners, other.Listeners); shared {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION,
				"broker %d advertises %s, which is the address of broker %d; give each broker its own advertised.listeners",
				id, address, other.ID)
		}
	}
	for node := range img.Controllers() {
		if address, shared := fsm.SharedAddress(listeners, node.Listeners); shared {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
				"broker %d advertises %s, which is the address of quorum node %d; correct advertised.listeners",
				id, address, node.ID)
		}
	}
	return nil
}

// takeover describes the last time that a broker id passed to another incarnation.
type takeover struct {
	replaced fsm.UUID
	// contested is true if the id went back to the incarnation that had lost it. Both processes were running.
	contested bool
}

// noteRegistration records an accepted registration. was is the previous one, or nil.
func (l *Liveness) noteRegistration(was *fsm.Broker, req *controllerv1.RegisterRequest) {
	delete(l.refused, req.GetBrokerId())
	if incarnation := fsm.UUID(req.GetIncarnationId()); was != nil && was.IncarnationID != incarnation {
		l.takeovers[was.ID] = takeover{replaced: was.IncarnationID, contested: l.takeovers[was.ID].replaced == incarnation}
		l.noteRestart(was.ID, req.GetPreviousBrokerEpoch() != was.Epoch && onlyProcessDied(was, req))
		if offset, ok := l.applied[was.ID]; ok {
			l.appliedBefore[was.ID] = offset
		}
	}
}

// isConnected reports whether the registered process of a broker appears to be running, fenced or not.
func (l *Liveness) isConnected(b *fsm.Broker, now time.Time) bool {
	return l.Alive(b.ID, b.Epoch, now) && l.silence(b, now) != silenceLong
}

// Anyone who can reach the quorum can cause refusals, so their number and their age are bounded (I20).
const (
	maxRefusedRegistrations = 100
	refusalRetention        = 10 * time.Minute
)

// refusedRegistration is kept for `skiff explain`. A refusal writes no record, so the history does not have it.
type refusedRegistration struct {
	message string
	at      time.Time
}

func (r refusedRegistration) expired(now time.Time) bool { return now.Sub(r.at) > refusalRetention }

// NoteRefusal remembers r if it refuses a broker's registration. It returns the broker id, and true for the first of a
// series of refusals, which the caller logs.
func (l *Liveness) NoteRefusal(r *Refusal, now time.Time) (broker int32, first bool) {
	if r.registrant == nil {
		return 0, false
	}
	broker = *r.registrant
	maps.DeleteFunc(l.refused, func(_ int32, old refusedRegistration) bool { return old.expired(now) })
	_, repeated := l.refused[broker]
	if !repeated && len(l.refused) == maxRefusedRegistrations {
		return broker, false
	}
	l.refused[broker] = refusedRegistration{message: r.Message, at: now}
	return broker, !repeated
}
