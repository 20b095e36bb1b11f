package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// After a restore the newest log of a partition may be on brokers that the snapshot does not have as its replicas: it was
// moved to them later. They become replicas again while the partition awaits inventories, as ones that leave. So they take
// back what they had and report it as any replica does, a log is elected only once it has been opened, and the move back to
// the replicas of the snapshot is complete when those have caught up (ADR 0038).

// rejoin makes brokers replicas of a partition again; nil if all of them are. They come last, so that of equal logs one of
// the snapshot's replicas is elected.
func (e *Env) rejoin(img *fsm.Image, id fsm.PartitionID, p fsm.Partition, brokers []int32) *metadatav1.Record {
	c := e.change(img, id, p, active(img))
	c.replicas, c.removing = slices.Clone(p.Replicas), slices.Clone(p.Removing)
	for _, broker := range brokers {
		if len(c.replicas) < fsm.MaxReplicas && !slices.Contains(c.replicas, broker) {
			c.replicas, c.removing = append(c.replicas, broker), append(c.removing, broker)
		}
	}
	slices.Sort(c.removing)
	if rec := c.record(); rec != nil {
		return changeRecord(rec)
	}
	return nil
}

// movedSince are the records that a report leads to of partitions that were moved after the snapshot was taken. Every broker
// follows the metadata, so that the replicas of the snapshot know whose logs may be newer than theirs. Nobody else is waited
// for: a broker that is gone holds up only what it had.
func (e *Env) movedSince(img *fsm.Image, r *InventoryReport) []*metadatav1.Record {
	var records []*metadatav1.Record
	for _, h := range r.replicas {
		if len(h.movedTo) == 0 {
			continue
		}
		if p, ok := img.Partition(h.id); ok && p.AwaitingInventory {
			if rec := e.rejoin(img, h.id, p, h.movedTo); rec != nil {
				records = append(records, rec)
			}
		}
	}
	return records
}

// longerStrays are the brokers that are no replicas and have reported a stray that is greater than the winner's log. A broker that
// was started again since the restore does not know any more to whom a partition was moved, but still has its log.
func (e *Env) longerStrays(img *fsm.Image, b *ballot) []int32 {
	var list []int32
	for broker := range img.Brokers() {
		r := e.Inventories.of(img, broker.ID)
		if r == nil || r.strays == 0 || slices.Contains(b.p.Replicas, broker.ID) {
			continue
		}
		h, ok := r.replica(b.id)
		if ok && h.stray != nil && !h.unreadable && (b.winner == nil || h.compare(&b.winner.held) > 0) {
			list = append(list, broker.ID)
		}
	}
	return list
}
