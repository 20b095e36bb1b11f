package main

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// directoryFailed is the reason code of batches that handle a failed directory.
const directoryFailed = "directory_failed"

// unreportedChecksMax is how many consecutive checks, 500 ms apart, may find a directory failure unreported.
const unreportedChecksMax = 16

func uuids(raw [][]byte) []fsm.UUID {
	list := make([]fsm.UUID, len(raw))
	for i := range raw {
		copy(list[i][:], raw[i])
	}
	return list
}

// dirOf returns the directory of a broker's replica according to the metadata.
func (t *partitionModel) dirOf(broker int32) fsm.UUID {
	if i := slices.Index(t.replicas, broker); i >= 0 && i < len(t.dirs) {
		return t.dirs[i]
	}
	return fsm.UnassignedDirectory
}

// registeredDirs records a broker's directories. A running broker may lose only directories that have failed.
func (c *checker) registeredDirs(broker int32, dirs []fsm.UUID, failed bool) {
	for _, gone := range c.brokerDirs[broker] {
		if failed && !slices.Contains(dirs, gone) && !c.hasFailed(broker, gone) {
			c.s.fail(7, "directory %s of broker %d was removed from its registration, but has not failed", gone, broker)
		}
	}
	c.brokerDirs[broker] = dirs
	for id, t := range c.parts {
		if slices.Contains(t.replicas, broker) {
			c.served(id, t, broker)
		}
	}
}

// available reports whether a replica is on an active broker and in an online directory.
func (c *checker) available(t *partitionModel, broker int32) bool {
	dir := t.dirOf(broker)
	return c.active[broker] && (dir == fsm.UnassignedDirectory || slices.Contains(c.brokerDirs[broker], dir))
}

// hasFailed reports whether a directory of a broker really failed.
func (c *checker) hasFailed(broker int32, id fsm.UUID) bool {
	for _, d := range c.s.brokerByID(broker).dirs {
		if d.id == id {
			return d.failed || d.failures > 0
		}
	}
	return false
}

// served checks that a replica in an offline directory does not lead, and is not in the ISR (I7).
func (c *checker) served(id fsm.PartitionID, t *partitionModel, broker int32) {
	dir := t.dirOf(broker)
	if dir == fsm.UnassignedDirectory || slices.Contains(c.brokerDirs[broker], dir) {
		return
	}
	if t.leader == broker || slices.Contains(t.isr, broker) {
		c.s.fail(7, "%s relies on broker %d, whose replica is in directory %s, which is gone: %s", c.name(id), broker, dir, t)
	}
}

// placesServed checks that a directory failure affects only the replicas in that directory.
func (c *checker) placesServed(id fsm.PartitionID, was, t *partitionModel, b *metadatav1.Batch) {
	for _, broker := range t.replicas {
		c.served(id, t, broker)
	}
	if b.GetReason().GetCode() != directoryFailed {
		return
	}
	for _, broker := range minus(was.isr, t.isr) {
		dir, all := was.dirOf(broker), c.brokerDirs[broker]
		touched := c.hasFailed(broker, dir) ||
			!slices.ContainsFunc(all, func(d fsm.UUID) bool { return !c.hasFailed(broker, d) })
		if !touched && len(t.isr) > 0 && !t.recovering {
			c.s.fail(7, "%s lost broker %d in a directory failure, but the replica is in another directory, %s: %s",
				c.name(id), broker, dir, was)
		}
	}
}

// misplaced returns a broker whose replica is not in the directory recorded in the metadata, or 0.
func (c *checker) misplaced(id fsm.PartitionID, t *partitionModel) int32 {
	for _, broker := range t.replicas {
		b, dir := c.s.brokerByID(broker), t.dirOf(broker)
		if h := b.replicas[id]; h == nil || h.dir.id != dir && (len(b.dirs) > 1 || dir != fsm.UnassignedDirectory) {
			return broker
		}
	}
	return 0
}

// watchDirectories checks that every directory failure reaches the controller.
func (c *checker) watchDirectories(n *node) {
	for _, b := range c.s.brokers {
		reg, ok := n.img.Broker(b.id)
		talks := ok && b.up && !b.frozen && reg.IncarnationID == b.incarnation &&
			reg.Epoch == b.life.Epoch && b.ctrl == n && c.s.net.reaches(&b.proc, &n.proc)
		missing := talks && slices.ContainsFunc(b.dirs, func(d *logDir) bool { return d.failed && slices.Contains(reg.Directories, d.id) })
		if b.unheard++; !missing {
			b.unheard = 0
		}
		if b.unheard > unreportedChecksMax {
			c.s.fail(7, "%s still has a directory in its registration that failed long ago: %v", b.name, reg.Directories)
		}
	}
}
