package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// AlterPartitions implements Kafka's AlterPartition (KIP-497). Only a leader knows which followers are caught up, so it
// proposes ISR changes and the controller validates and commits them.
//
// Each partition is validated separately. The reply contains the new state, so the leader can use it before the records
// reach it through the metadata stream.
//
// A leader must not shrink its ISR by itself. If it were cut off from the cluster, it would drop all followers and
// acknowledge writes alone. Meanwhile the controller would elect one of those followers, and the writes would be lost.
func AlterPartitions(img *fsm.Image, env *Env, req *controllerv1.AlterPartitionsRequest) Decision[*controllerv1.AlterPartitionsResponse] {
	b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch())
	if !ok {
		stale := staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch())
		return refuse[*controllerv1.AlterPartitionsResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	if len(req.GetDamaged()) > 0 {
		return env.demoteDamaged(img, b.ID, req.GetDamaged())
	}
	v, offered := newView(img), false
	var records []*metadatav1.Record
	reply := &controllerv1.AlterPartitionsResponse{}
	for _, item := range req.GetPartitions() {
		result, rec := env.alterPartition(v, b.ID, item)
		reply.Partitions = append(reply.Partitions, result)
		if rec != nil {
			records = append(records, changeRecord(rec))
			offered = offered || item.GetOfferLeadership()
		}
	}
	d, why := Decision[*controllerv1.AlterPartitionsResponse]{Reply: reply}, alterReason(img, b.ID, records)
	if now := env.Now; offered {
		d.Update = func(s *SoftState) { s.Liveness.noteOffer(b.ID, now) }
		why = reason("leadership_offered", "broker %d gave up leading, because no in-sync follower fetched from it", b.ID)
	}
	// Partitions are independent of each other, so the request may span batches.
	d.Batches = env.batches(img, why, records)
	return d
}

func alterReason(img *fsm.Image, leader int32, records []*metadatav1.Record) *metadatav1.Reason {
	if len(records) != 1 {
		return reason("isr_altered", "broker %d proposed the ISRs of %d partitions", leader, len(records))
	}
	rec := records[0].GetPartitionChange()
	name := ""
	if id, err := fsm.UUIDFromBytes(rec.GetTopicId()); err == nil {
		if t, ok := img.Topic(id); ok {
			name = t.Name()
		}
	}
	if rec.Isr == nil {
		return reason("isr_altered", "broker %d has recovered %s-%d", leader, name, rec.GetPartitionId())
	}
	return reason("isr_altered", "broker %d proposed the ISR %v of %s-%d",
		leader, rec.GetIsr().GetIds(), name, rec.GetPartitionId())
}

// view overlays an image with the partition changes made so far in one request. If a request names a partition twice,
// the second item sees the result of the first.
type view struct {
	img     *fsm.Image
	changed map[fsm.PartitionID]fsm.Partition
}

func newView(img *fsm.Image) *view {
	return &view{img: img, changed: map[fsm.PartitionID]fsm.Partition{}}
}

func (v *view) partition(id fsm.PartitionID) (fsm.Partition, bool) {
	if p, ok := v.changed[id]; ok {
		return p, true
	}
	return v.img.Partition(id)
}

// alterPartition validates one proposal. The record is nil if nothing changes.
func (e *Env) alterPartition(v *view, sender int32, item *controllerv1.AlterPartition) (*controllerv1.AlterPartitionResult, *metadatav1.PartitionChange) {
	result := &controllerv1.AlterPartitionResult{TopicId: item.GetTopicId(), PartitionId: item.GetPartitionId()}
	topic, err := fsm.UUIDFromBytes(item.GetTopicId())
	if _, ok := v.img.Topic(topic); err != nil || !ok {
		result.Error = itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, "no topic has id %s", topic)
		return result, nil
	}
	id := fsm.PartitionID{Topic: topic, Partition: item.GetPartitionId()}
	was, ok := v.partition(id)
	if !ok {
		result.Error = itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
			"topic %s has no partition %d", topic, item.GetPartitionId())
		return result, nil
	}
	if result.Error = checkProposal(v.img, was, sender, item); result.Error != nil {
		return result, nil
	}
	c := e.change(v.img, id, was, active(v.img))
	c.isr = memberIDs(item.GetNewIsr())
	c.recovering = item.GetRecovering()
	c.election = e.automatic(v.img, topic)
	if item.GetOfferLeadership() {
		if accepted, ok := e.continueWithout(v.img, id, was, sender); ok {
			c = accepted
		}
	}
	rec := c.record()
	now := after(was, rec)
	v.changed[id] = now
	if now.Leader != sender { // an accepted offer, or the end of a reassignment that removes the leader
		result.Error = itemError(controllerv1.ErrorCode_ERROR_CODE_NEW_LEADER_ELECTED,
			"the ISR change succeeded and moved leadership from broker %d to %d", sender, now.Leader)
		return result, rec
	}
	result.Leader, result.LeaderEpoch = now.Leader, now.LeaderEpoch
	result.Isr, result.PartitionEpoch, result.Recovering = slices.Clone(now.ISR), now.PartitionEpoch, now.Recovering
	return result, rec
}

func memberIDs(members []*controllerv1.ISRMember) []int32 {
	ids := make([]int32, len(members))
	for i, m := range members {
		ids[i] = m.GetBrokerId()
	}
	return ids
}

// checkProposal runs the checks of Kafka's ReplicationControlManager.validateAlterPartitionData, in the same order.
//
// The two epochs make a proposal a compare-and-swap. An older epoch means that the leader has missed a change. A newer
// one means that this controller has been replaced, so the error is NOT_CONTROLLER.
//
// Suppose that a leader proposes [1 2] -> [1 2 3] at partition epoch 7. The controller first fences broker 2, which
// gives ISR [1] at epoch 8. The proposal fails with INVALID_UPDATE_VERSION and cannot overwrite that change.
//
// The retry of a successful proposal gets the same error, because the first attempt raised the epoch. So this error
// does not show the leader whether its change took effect.
func checkProposal(img *fsm.Image, was fsm.Partition, sender int32, item *controllerv1.AlterPartition) *controllerv1.Error {
	switch {
	case item.GetLeaderEpoch() > was.LeaderEpoch:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			"leader epoch %d is newer than the controller's %d", item.GetLeaderEpoch(), was.LeaderEpoch)
	case item.GetPartitionEpoch() > was.PartitionEpoch:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			"partition epoch %d is newer than the controller's %d", item.GetPartitionEpoch(), was.PartitionEpoch)
	case item.GetLeaderEpoch() < was.LeaderEpoch:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_FENCED_LEADER_EPOCH,
			"leader epoch %d is stale; the current one is %d", item.GetLeaderEpoch(), was.LeaderEpoch)
	case sender != was.Leader:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"broker %d is not the leader; the leader is %d", sender, was.Leader)
	case item.GetPartitionEpoch() < was.PartitionEpoch:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
			"partition epoch %d is stale; the current one is %d", item.GetPartitionEpoch(), was.PartitionEpoch)
	}
	isr := memberIDs(item.GetNewIsr())
	if err := checkISR(was, sender, isr); err != nil {
		return err
	}
	switch {
	case item.GetRecovering() && len(isr) > 1:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the ISR %v has %d members, but a recovering partition must have exactly one", isr, len(isr))
	case item.GetRecovering() && !was.Recovering:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"a recovered partition cannot be set to recovering")
	}
	return checkEligible(img, &was, item.GetNewIsr())
}

func checkISR(was fsm.Partition, leader int32, isr []int32) *controllerv1.Error {
	for i, id := range isr {
		if id < 0 || !slices.Contains(was.Replicas, id) || slices.Contains(isr[:i], id) {
			return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"the ISR %v must be a subset of the replicas %v, without duplicates", isr, was.Replicas)
		}
	}
	if !slices.Contains(isr, leader) {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "the ISR %v does not contain the leader %d",
			isr, leader)
	}
	return nil
}

// checkEligible refuses ISR members that are fenced, shutting down or offline (KIP-841), or have restarted (KIP-903).
//
// Example: a follower catches up, and the leader's proposal is delayed. Meanwhile the follower restarts with an empty
// disk. Without the broker epoch, the empty replica would join the ISR and could be elected.
func checkEligible(img *fsm.Image, was *fsm.Partition, members []*controllerv1.ISRMember) *controllerv1.Error {
	const ineligible = controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA
	for _, m := range members {
		b, ok := img.Broker(m.GetBrokerId())
		switch {
		case !ok:
			return itemError(ineligible, "broker %d is not registered", m.GetBrokerId())
		case b.InControlledShutdown:
			return itemError(ineligible, "broker %d is shutting down", b.ID)
		case b.Fenced:
			return itemError(ineligible, "broker %d is fenced", b.ID)
		case m.GetBrokerEpoch() != -1 && m.GetBrokerEpoch() != b.Epoch:
			return itemError(ineligible, "broker %d has broker epoch %d, but the leader sent %d",
				b.ID, b.Epoch, m.GetBrokerEpoch())
		case !b.Online(was.DirectoryOf(b.ID)):
			return itemError(ineligible, "directory %s of broker %d is offline", was.DirectoryOf(b.ID), b.ID)
		}
	}
	return nil
}
