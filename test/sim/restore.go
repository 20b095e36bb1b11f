package main

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// withRestore returns the options of a run that ends with a restore. The simulated brokers report no strays, so the
// snapshot may be out of date only in its leaders, ISRs, epochs and registrations.
func (o Options) withRestore() Options {
	o.Restore, o.Duration, o.Directories = true, 30*time.Second, 1
	o.Admins, o.Moves, o.Configs, o.Elections = 0, 0, 0, 0
	return o
}

// keepBackup replaces the backup if a topic was created or deleted, or a config has changed.
func (c *checker) keepBackup(d *fsm.Delta) {
	if touchesConfigs(d) || c.head.NumTopics() != c.backup.NumTopics() {
		c.backup = c.head
	}
}

// restore kills all processes in the middle of the faults, so that the replicas differ, and starts the quorum from the
// backup. In half of the runs one broker returns late, and an operator does not wait for it.
func (s *Sim) restore() {
	img, err := fsm.StartLineage(s.check.backup, fsm.LineageParams{ClusterID: s.empty.ClusterID(), UUID: s.uuid()})
	if err != nil {
		s.fail(5, "the backup cannot be restored: %v", err)
		return
	}
	s.tracef("the quorum is restored from metadata offset %d", s.check.backup.AppliedOffset())
	for _, n := range s.nodes {
		n.kill()
		n.snapshot, n.snapshotIndex = img, 0
	}
	s.raft.log = nil
	for _, b := range s.brokers {
		s.killAndRestart(b, false, 0)
		b.logged, b.durable = nil, nil
	}
	s.check.restored(img)
	s.heal()
	if s.rnd.IntN(2) == 0 {
		s.freeze(&s.brokers[s.rnd.IntN(len(s.brokers))].proc, 10*time.Second)
		s.runFor(5 * time.Second)
		operate(s, controller.ElectAwaiting, &controllerv1.ElectAwaitingRequest{Now: true})
	}
	s.runFor(5 * time.Second)
}

// restored moves the model to the first image of a new lineage. Every acknowledged record stays owed.
func (c *checker) restored(img *fsm.Image) {
	c.head = img
	clear(c.active)
	for _, id := range sortedKeys(c.parts) {
		t := c.parts[id]
		p, _ := img.Partition(id)
		if p.LeaderEpoch <= t.leaderEpoch || p.PartitionEpoch <= t.partitionEpoch {
			c.s.fail(9, "%s was restored with epochs that it has used: %+v; was %s", c.name(id), p, t)
		}
		t.leader, t.leaderEpoch, t.partitionEpoch = fsm.NoLeader, p.LeaderEpoch, p.PartitionEpoch
		t.isr, t.elr, t.lastKnown, t.recovering = nil, nil, nil, false
		clear(t.damaged)
		complete := func(broker int32) bool { return t.holdsAll(c.s.brokerByID(broker).disk(id).records()) }
		if !c.s.opt.Durable && !slices.ContainsFunc(t.replicas, complete) { // power failures have cut every copy
			c.giveUp(t)
		}
	}
}
