package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// demoteDamaged handles a broker's reports about its own logs (docs/internals/design/replication.md#repair). The reply
// is empty: the broker reads the results from the metadata, and repeats a report that had none.
//
// A report counts only in its partition epoch.
// So of two replicas that ask for a repair together, only one leaves the ISR.
func (e *Env) demoteDamaged(img *fsm.Image, broker int32, items []*controllerv1.DamagedReplica) Decision[*controllerv1.AlterPartitionsResponse] {
	v, now := newView(img), e.Now
	d := Decision[*controllerv1.AlterPartitionsResponse]{Reply: &controllerv1.AlterPartitionsResponse{}}
	var records []*metadatav1.Record
	for _, item := range items {
		topic, err := fsm.UUIDFromBytes(item.GetTopicId())
		id := fsm.PartitionID{Topic: topic, Partition: item.GetPartitionId()}
		was, ok := v.partition(id)
		if err != nil || !ok || was.PartitionEpoch != item.GetPartitionEpoch() || !slices.Contains(was.Replicas, broker) {
			continue
		}
		if rec := e.demote(img, id, was, broker, item); rec != nil {
			v.changed[id] = after(was, rec)
			records = append(records, changeRecord(rec))
			if slices.Contains(v.changed[id].ISR, broker) { // the repair must wait, and a preferred election would undo this
				d.Update = func(s *SoftState) { s.Liveness.noteOffer(broker, now) }
			}
		}
	}
	why := reason("replica_damaged", "broker %d reported damage, or a cut by recovery, in %s",
		broker, counted(len(records), "log"))
	d.Batches = e.batches(img, why, records)
	return d
}

// demote returns the change for one report, or nil.
func (e *Env) demote(img *fsm.Image, id fsm.PartitionID, was fsm.Partition, broker int32, item *controllerv1.DamagedReplica) *metadatav1.PartitionChange {
	if item.GetCut() { // as after a power failure: the log can lead only after a comparison
		return e.leaveISR(img, id, was, []int32{broker}, &logLoss{broker: broker, kind: lostUnflushed}).record()
	}
	isActive := active(img)
	c := e.change(img, id, was, func(other int32) bool {
		return other != broker && isActive(other) && (was.Leader != broker || slices.Contains(item.GetSuccessors(), other))
	})
	if item.GetRepair() && was.MayRepair(broker, c.minISR) {
		// The new leader epoch makes the leader forget the position of the old log. It could otherwise add the empty
		// replica to the ISR.
		c.isr, c.recall = without(was.ISR, broker), true
	} else if was.Leader != broker {
		return nil
	}
	if rec := c.record(); after(was, rec).Leader != noLeader {
		return rec
	}
	return nil
}
