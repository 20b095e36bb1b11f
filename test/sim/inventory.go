package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// reportLogs sends the logs of the broker's leaderless partitions to the controller, for unclean elections. Like
// brokerd, it reports again after a new registration, controller epoch or leader epoch.
func (b *broker) reportLogs() {
	if !b.applying || b.img.NumLeaderless() == 0 {
		return
	}
	var ids []fsm.PartitionID
	var logs []*controllerv1.ReplicaInventory
	state := fmt.Sprint(b.life.Epoch, b.img.ClaimOffset())
	for id := range b.img.Leaderless() {
		if h := b.replicas[id]; h != nil {
			p, _ := b.img.Partition(id)
			state += fmt.Sprint(id, p.LeaderEpoch)
			ids, logs = append(ids, id), append(logs, b.s.plant.inventory(h, p))
		}
	}
	if len(logs) == 0 || state == b.reported {
		return
	}
	report := controller.NewInventoryReport(b.id, b.life.Epoch, b.img.NextOffset())
	if err := report.Add(logs); err != nil {
		b.s.fail(16, "%s has an invalid inventory: %v", b.name, err)
		return
	}
	report.Seal()
	epoch := b.life.Epoch
	decide := func(img *fsm.Image, env *controller.Env, r *controller.InventoryReport) controller.Decision[*controllerv1.ReportInventoryResponse] {
		d := controller.ReportInventory(img, env, r)
		if d.Refused == nil {
			b.s.check.noteReport(img, b.id, epoch, ids)
		}
		return d
	}
	ask(b, decide, report, "ReportInventory", func(_ *controllerv1.ReportInventoryResponse, err error) {
		if err == nil {
			b.reported = state
		}
	})
}

// hasLongestLog reports whether none of the last in-sync replicas has a longer log than the new leader.
func (c *checker) hasLongestLog(id fsm.PartitionID, was *partitionModel, leader int32) bool {
	lastEpoch := func(log []record) int32 {
		if len(log) == 0 {
			return -1
		}
		return log[len(log)-1].epoch
	}
	elected := c.shadow(leader, id)
	return !slices.ContainsFunc(was.lastKnown, func(other int32) bool {
		log := c.shadow(other, id)
		return slices.Contains(was.replicas, other) && !contains(elected, log) &&
			cmp.Or(cmp.Compare(lastEpoch(log), lastEpoch(elected)), len(log)-len(elected)) > 0
	})
}
