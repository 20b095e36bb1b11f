package brokerd

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// CheckInSync returns nil if a broker is active and in the ISR of all its partitions, so that a rolling restart can
// go on to the next broker. Otherwise the error names an obstacle.
//
// A partition without a leader does not count, because its replicas cannot catch up. Neither does a replica that a
// reassignment is still adding, because the partition does not depend on it yet.
func CheckInSync(img *fsm.Image, id int32) error { return checkInSync(img, id, new(fsm.PartitionID)) }

// checkInSync checks the partition obstacle first, and stores a new obstacle there. So a replica that needs hours to
// catch up does not make each change of the metadata visit all partitions.
func checkInSync(img *fsm.Image, id int32, obstacle *fsm.PartitionID) error {
	switch b, ok := img.Broker(id); {
	case !ok:
		return fmt.Errorf("broker %d is not registered", id)
	case b.Fenced:
		return fmt.Errorf("broker %d is fenced", id)
	case b.InControlledShutdown:
		return fmt.Errorf("broker %d is shutting down", id)
	}
	if err := checkReplicaInSync(img, id, *obstacle); err != nil {
		return err
	}
	for partition := range img.PartitionsOf(id) {
		if err := checkReplicaInSync(img, id, partition); err != nil {
			*obstacle = partition
			return err
		}
	}
	return nil
}

func checkReplicaInSync(img *fsm.Image, id int32, partition fsm.PartitionID) error {
	p, _ := img.Partition(partition)
	if p.Leader == fsm.NoLeader || slices.Contains(p.ISR, id) ||
		slices.Contains(p.Adding, id) || !slices.Contains(p.Replicas, id) {
		return nil
	}
	topic, _ := img.Topic(partition.Topic)
	return fmt.Errorf("broker %d is not in the ISR of %s-%d, which broker %d leads",
		id, topic.Name(), partition.Partition, p.Leader)
}

// watchInSync records the first time that this process is in sync. A replica that lags later does not change the
// result: an orchestrator would take a working broker out of service.
func (b *Broker) watchInSync(img *fsm.Image) {
	if !b.applying || b.outOfSync.Load() == nil {
		return
	}
	if err := checkInSync(img, b.cfg.NodeID, &b.lagging); err != nil {
		b.outOfSync.Store(new(err.Error()))
		return
	}
	b.outOfSync.Store(nil)
	b.logger.Info("all replicas are in sync", "metadata_offset", img.AppliedOffset())
}
