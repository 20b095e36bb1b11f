package controller

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// reservedDirectories is the number of low UUIDs that Kafka's DirectoryId reserves, for example UNASSIGNED and LOST.
const reservedDirectories = 100

func refusal(code controllerv1.ErrorCode, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

// checkRegistration runs the checks of Kafka's ClusterControlManager.registerBroker, in the same order, and adds
// Skiff's own checks against conflicts and data loss.
//
// If the broker id is already registered, the ids in the request show what has happened:
//
//	incarnation   directories   likely cause                      check
//	same          same          a retry                           none
//	new           same          a restart, or a copied disk       checkNotACopy
//	new           some missing  a failed or unmounted disk        checkRecordsKept
//	new           all new       a duplicate node.id, a new disk   checkNotAlive, checkRecordsKept
//
// checkOthersHeard comes last because it only asks for a retry. A broker with a real problem gets that error first.
func (e *Env) checkRegistration(img *fsm.Image, req *controllerv1.RegisterRequest) *Refusal {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION
	if id := req.GetClusterId(); id != "" && id != img.ClusterID() {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID,
			"broker %d belongs to cluster %s, but this is cluster %s", req.GetBrokerId(), id, img.ClusterID())
	}
	if req.GetBrokerId() < 0 {
		return refusal(invalid, "broker id %d is negative", req.GetBrokerId())
	}
	incarnation, err := fsm.UUIDFromBytes(req.GetIncarnationId())
	if err != nil || incarnation.IsZero() {
		return refusal(invalid, "broker %d sent an invalid incarnation id; expected 16 bytes, not all zero",
			req.GetBrokerId())
	}
	if r := checkNotRemoved(img, req); r != nil {
		return r
	}
	if r := e.checkNotAlive(img, req, incarnation); r != nil {
		return r
	}
	if r := checkDirectories(img, req); r != nil {
		return r
	}
	if r := e.checkEndpoints(img, req); r != nil {
		return r
	}
	if r := checkFeatures(img, req); r != nil {
		return r
	}
	if r := e.checkNotACopy(img, req, incarnation); r != nil {
		return r
	}
	if r := e.checkRecordsKept(img, req, incarnation); r != nil {
		return r
	}
	return e.checkOthersHeard(img, req, incarnation)
}

// checkOthersHeard delays a restarted broker for up to failoverGrace after a controller failover. Until then,
// silentWith cannot distinguish dead brokers from those that have not found this controller yet.
func (e *Env) checkOthersHeard(img *fsm.Image, req *controllerv1.RegisterRequest, incarnation fsm.UUID) *Refusal {
	was, ok := img.Broker(req.GetBrokerId())
	if !ok || was.Fenced || was.IncarnationID == incarnation {
		return nil
	}
	for b := range img.Brokers() {
		if b.ID != was.ID && !b.Fenced && e.Liveness.silence(b, e.Now) == silenceUnclear {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED,
				"the controller has just taken over and is waiting for a heartbeat from broker %d; retry in a moment", b.ID)
		}
	}
	return nil
}

// checkNotAlive refuses a registration with different log directories while the registered broker's session is valid.
//
// Kafka makes every restarted broker wait for its old session to expire. Skiff skips the wait if the directories are
// the same, because the directory lock shows that the old process has exited. See checkNotACopy for the exception.
func (e *Env) checkNotAlive(img *fsm.Image, req *controllerv1.RegisterRequest, incarnation fsm.UUID) *Refusal {
	was, ok := img.Broker(req.GetBrokerId())
	if !ok || was.IncarnationID == incarnation || sharesDirectory(was, req.GetDirectories()) {
		return nil
	}
	if !e.Liveness.Alive(was.ID, was.Epoch, e.Now) {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION,
		"broker id %d is in use by a process%s with other log directories; if that process is dead, the id is free within %s; otherwise use another node.id",
		was.ID, atAddress(was), e.Liveness.longTimeout)
}

// checkRecordsKept refuses a broker that returns without a directory that may hold the only complete log of a
// partition. A typical cause is a disk that was not mounted. The broker would lead with an empty log, and the followers
// would truncate theirs to match. An operator must accept that loss explicitly.
//
// Replicas with a recorded directory need no check, because they cannot lead while it is missing.
func (e *Env) checkRecordsKept(img *fsm.Image, req *controllerv1.RegisterRequest, incarnation fsm.UUID) *Refusal {
	was, ok := img.Broker(req.GetBrokerId())
	if !ok || was.IncarnationID == incarnation ||
		(sharesDirectory(was, req.GetDirectories()) && len(droppedDirectories(was, req)) == 0) {
		return nil
	}
	n, first, others := 0, "", ""
	for id := range img.PartitionsOf(was.ID) {
		p, ok := img.Partition(id)
		if !ok || p.DirectoryOf(was.ID) != fsm.UnassignedDirectory || !e.hasOnlyCompleteLog(img, id, p, was.ID) {
			continue
		}
		if t, ok := img.Topic(id.Topic); ok && n == 0 {
			first = fmt.Sprintf("%s-%d", t.Name(), id.Partition)
		}
		if len(p.Replicas) > 1 {
			others = ". Run `skiff elect --unclean` first to keep the records that other replicas have"
		}
		n++
	}
	if n == 0 {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
		"broker %d started without its previous log directories, which hold the only complete copy of %d partitions, including %s. "+
			"To keep the records, start it with these directories. To give them up, run `skiff broker unregister %d --keep-certificate` and start it again%s",
		was.ID, n, first, was.ID, others)
}

// hasOnlyCompleteLog reports whether the partition would wait for this broker alone if it were fenced: as the last
// member of the ISR, the ELR or the last known ELR.
//
// It computes the fencing and discards it, so it works whether or not the old process has been fenced yet.
func (e *Env) hasOnlyCompleteLog(img *fsm.Image, id fsm.PartitionID, p fsm.Partition, broker int32) bool {
	left := e.leaveISR(img, id, p, []int32{broker}, nil).after()
	for _, list := range [][]int32{left.ISR, left.ELR, left.LastKnownELR} {
		if len(list) > 0 {
			return slices.Equal(list, []int32{broker})
		}
	}
	return false
}

func sharesDirectory(was *fsm.Broker, directories [][]byte) bool {
	for _, mine := range was.Directories {
		for _, theirs := range directories {
			if bytes.Equal(mine.Bytes(), theirs) {
				return true
			}
		}
	}
	return false
}

func checkDirectories(img *fsm.Image, req *controllerv1.RegisterRequest) *Refusal {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION
	id := req.GetBrokerId()
	if len(req.GetDirectories()) == 0 {
		return refusal(invalid, "broker %d registered no log directory", id)
	}
	seen := map[fsm.UUID]bool{}
	for _, raw := range req.GetDirectories() {
		directory, err := fsm.UUIDFromBytes(raw)
		switch {
		case err != nil:
			return refusal(invalid, "broker %d sent a directory id of %d bytes; expected 16", id, len(raw))
		case isReserved(directory):
			return refusal(invalid, "broker %d sent the reserved directory id %s", id, directory)
		case seen[directory]:
			return refusal(invalid, "broker %d has two log directories with id %s; one is probably a copy of the other",
				id, directory)
		}
		seen[directory] = true
	}
	for _, raw := range req.GetCordonedDirectories() {
		if directory, err := fsm.UUIDFromBytes(raw); err != nil || !seen[directory] {
			return refusal(invalid, "broker %d cordons directory %s, which is not one of its %d log directories",
				id, directory, len(seen))
		}
	}
	for other := range img.Brokers() {
		if other.ID == id {
			continue
		}
		for _, directory := range other.Directories {
			if seen[directory] {
				return refusal(invalid, "log directory %s of broker %d belongs to broker %d; start a new broker with an empty directory, not a copy", directory, id, other.ID)
			}
		}
	}
	return nil
}

func isReserved(id fsm.UUID) bool {
	for _, b := range id[:15] {
		if b != 0 {
			return false
		}
	}
	return id[15] < reservedDirectories
}

// checkEndpoints requires at least one valid listener, with an address that no other process uses.
func (e *Env) checkEndpoints(img *fsm.Image, req *controllerv1.RegisterRequest) *Refusal {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION
	listeners, err := fsm.ListenersFromProto(req.GetListeners())
	if err != nil {
		return refusal(invalid, "broker %d: %s", req.GetBrokerId(), err)
	}
	if len(listeners) == 0 {
		return refusal(invalid, "broker %d advertises no listener", req.GetBrokerId())
	}
	for _, l := range listeners {
		if l.Host == "" {
			return refusal(invalid, "broker %d advertises listener %s without a host", req.GetBrokerId(), l.Name)
		}
	}
	return e.checkAddressesFree(img, req.GetBrokerId(), listeners)
}

// FeatureName is the feature that controls which records may be written, like Kafka's metadata.version.
const FeatureName = fsm.FeatureVersion

// checkFeatures refuses a broker that does not support the cluster's level of every feature, because it could not fold
// the metadata. A broker that lists no features supports only the first level of [FeatureName].
func checkFeatures(img *fsm.Image, req *controllerv1.RegisterRequest) *Refusal {
	id := req.GetBrokerId()
	features, err := fsm.FeaturesFromProto(req.GetFeatures())
	if err != nil {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION, "broker %d: %s", id, err)
	}
	named := func(f fsm.Feature) bool { return f.Name == FeatureName }
	if len(features) > 0 && !slices.ContainsFunc(features, named) {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
			"broker %d did not send its supported levels of %s", id, FeatureName)
	}
	for _, f := range features {
		if level := img.FinalizedLevel(f.Name); !supports(features, f.Name, level) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION,
				"broker %d supports %s levels %d to %d, but the cluster is at level %d; run a version that supports it",
				id, f.Name, f.Min, f.Max, level)
		}
	}
	for name, level := range img.FeatureLevels() {
		if !supports(features, name, level) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION,
				"broker %d does not support %s, but the cluster is at level %d; upgrade the broker", id, name, level)
		}
	}
	return nil
}
