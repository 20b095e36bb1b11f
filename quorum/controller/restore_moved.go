package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A partition may have been reassigned after the restored snapshot was taken. Its newest log is then on brokers that
// the metadata does not list as replicas.
//
// These brokers are added as replicas that a reassignment is removing. That reuses the normal mechanisms: they reopen
// their logs and report them, the longest log leads, and they are dropped once the snapshot's replicas have caught up
// (docs/internals/design/recovery.md#moved-partitions).

// rejoin adds brokers to a partition as removing replicas. It returns nil if all are replicas already. They go last, so
// that one of the snapshot's replicas wins a tie.
//
// Suppose that the snapshot has [1 2], and the partition later moved to [3 4]:
//
//	step                  replicas    removing   leader   ISR
//	restored              [1 2]       []         none     []
//	the move is reported  [1 2 3 4]   [3 4]      none     []
//	all have reported     [1 2 3 4]   [3 4]      3        [3]
//	1 and 2 caught up     [1 2]       []         1        [1 2]
//
// Keeping [3 4] would save the copying, but the metadata would then mix two points in time
// (docs/internals/design/recovery.md#moved-partitions).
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

// movedSince returns rejoin records for the partitions that a report marks as reassigned since the snapshot.
//
// Every broker followed the old metadata, so it knows where its partitions went. The alternative is to wait for reports
// from all brokers, but then one lost broker would block every partition.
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

// longerStrays returns the brokers that are not replicas but hold a stray longer than the winner's log. It covers the
// case that movedSince misses: a broker that restarts after the restore forgets where partitions went.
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
