package main

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

// This file checks I24: an acknowledged record is never removed from the last replica that has it.
//
// Unlike I17, it still applies after all in-sync replicas have lost data. An election or a reassignment may give up a
// record only in the cases that docs/operate/troubleshooting.md names under "After a power failure". The replica that
// cuts off the last copy must then keep it in stray/.

// reportWait is how long an election must wait for the log of an active broker.
const reportWait = 5 * time.Second

// copies is the part of a partition's model that I24 needs.
type copies struct {
	// acked holds the acknowledged records. The value is true once the record has been given up.
	acked map[at]bool
	// deleted is the highest offset that DeleteRecords has moved a leader's log start to.
	deleted int64
	// lossyEpoch is the leader epoch of the last election that may have lost records.
	lossyEpoch int32
	// leaderlessSince is when the partition last lost its leader.
	leaderlessSince int64
	// reports identifies the last inventory of each broker that a controller received.
	reports map[int32]inventoryKey
}

// inventoryKey says when an inventory was received. It is valid only while all three values are current.
type inventoryKey struct {
	claimOffset, brokerEpoch int64
	leaderEpoch              int32
}

// owed returns the acknowledged records that were neither deleted nor given up, and that match the predicate.
func (t *partitionModel) owed(match func(at) bool) []at {
	var list []at
	for r, givenUp := range t.acked {
		if !givenUp && r.offset >= t.deleted && match(r) {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(a, b at) int { return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.value, b.value)) })
	return list
}

// noteAcked adds the records of an acknowledged write. A deposed leader can respond after a lossy election.
func (c *checker) noteAcked(h *hosted, t *partitionModel, w *write) {
	for i, value := range w.values {
		offset := w.appended.BaseOffset + int64(i)
		if log := h.disk.records(); offset < int64(len(log)) && log[offset].value == value {
			r := at{offset, log[offset]}
			t.acked[r] = t.acked[r] || h.solo.State().LeaderEpoch < t.lossyEpoch
		}
	}
}

// noteReport records that a controller has received a broker's inventory.
func (c *checker) noteReport(img *fsm.Image, broker int32, brokerEpoch int64, ids []fsm.PartitionID) {
	for _, id := range ids {
		if p, ok := img.Partition(id); ok && p.Leader < 0 && c.parts[id] != nil {
			c.parts[id].reports[broker] = inventoryKey{img.ClaimOffset(), brokerEpoch, p.LeaderEpoch}
		}
	}
}

// holds reports whether a record is on a broker's disk.
func (c *checker) holds(broker int32, id fsm.PartitionID, r at) bool {
	log := c.s.brokerByID(broker).disk(id).records()
	return r.offset < int64(len(log)) && log[r.offset] == r.record
}

// holders returns those of the brokers that have a record.
func (c *checker) holders(brokers []int32, id fsm.PartitionID, r at) []int32 {
	return kept(brokers, func(broker int32) bool { return c.holds(broker, id, r) })
}

// contains reports whether log has every record of other, apart from deleted ones.
func contains(log, other []record) bool {
	for offset, r := range other {
		if r.value != 0 && (offset >= len(log) || log[offset].value != 0 && log[offset] != r) {
			return false
		}
	}
	return true
}

// keepsCopies checks that a partition change gives up no acknowledged record, except in the documented cases.
func (c *checker) keepsCopies(id fsm.PartitionID, was, t *partitionModel) {
	if dropped := minus(was.replicas, t.replicas); len(dropped) > 0 {
		c.droppedReplicas(id, was, t, dropped)
	}
	switch {
	case t.leader == was.leader:
	case t.leader < 0:
		t.leaderlessSince = c.s.agenda.now
	default:
		c.countElection(was, t.leader)
		c.elected(id, was, t)
	}
}

// droppedReplicas checks the end of a reassignment. The dropped replicas may have the last copies only if they were out
// of sync, or if min.insync.replicas complete replicas stay, all of which have lost power.
func (c *checker) droppedReplicas(id fsm.PartitionID, was, t *partitionModel, dropped []int32) {
	topic := c.topicNames[id.Topic]
	enough := len(t.isr)+len(t.elr) >= min(c.controllerMinISR(topic), len(t.replicas))
	for _, r := range t.owed(func(r at) bool { return len(c.holders(t.replicas, id, r)) == 0 }) {
		t.acked[r] = true
		if has := kept(c.holders(dropped, id, r), was.counts); len(has) > 0 && !enough && !c.settings.now.unclean(topic) {
			c.s.fail(24, "%s dropped brokers %v, which have the last copies of the record at offset %d: %s; was %s",
				c.name(id), has, r.offset, t, was)
			return
		}
	}
}

// elected checks that a new leader has every acknowledged record that another replica has.
func (c *checker) elected(id fsm.PartitionID, was, t *partitionModel) {
	unclean := c.allowsLoss(id.Topic) && !was.counts(t.leader) && c.reason != restoreForced
	if !was.counts(t.leader) && c.reason != completeLog {
		t.lossyEpoch = t.leaderEpoch
	}
	// One change can admit a replica to the ISR, complete a reassignment, and so take the leadership from a live leader.
	admitted := was.leader >= 0 && !slices.Contains(t.replicas, was.leader)
	if d := c.s.brokerByID(t.leader).disk(id); d != nil && d.short && (was.counts(t.leader) || admitted) {
		return // it has lost power, and must register again before it can lead; its records stay owed
	}
	for _, r := range t.owed(func(r at) bool { return !c.holds(t.leader, id, r) }) {
		t.acked[r] = true
		for _, broker := range c.holders(t.replicas, id, r) {
			if !unclean && !c.mayBePassedOver(id, was, t.leader, broker) {
				c.s.fail(24, "%s elected broker %d without the record at offset %d, which broker %d has; was %s",
					c.name(id), t.leader, r.offset, broker, was)
				return
			}
		}
	}
}

// mayBePassedOver reports whether unclean recovery may elect a leader that lacks records of another replica. That is
// the case if that replica was out of sync, and it was unavailable or its log has diverged. After a restore,
// only an operator may pass over a replica, and only an unavailable one.
func (c *checker) mayBePassedOver(id fsm.PartitionID, was *partitionModel, leader, broker int32) bool {
	elected, other := c.s.brokerByID(leader).disk(id), c.s.brokerByID(broker).disk(id)
	reg, registered := c.head.Broker(broker)
	reported := registered && was.reports[broker] == inventoryKey{c.head.ClaimOffset(), reg.Epoch, was.leaderEpoch}
	switch {
	case was.counts(leader) || was.counts(broker) || c.reason == restoreComplete:
		return false
	case c.reason == restoreForced:
		return !reported || !c.available(was, broker)
	case elected.short || !contains(other.records(), elected.records()): // short: it lost power after its report
		return true
	case slices.Contains(was.lastKnown, broker):
		return false
	case !c.available(was, broker):
		return true
	}
	return !reported && time.Duration(c.s.agenda.now-was.leaderlessSince) >= reportWait
}

// removed checks the records that a follower has removed from its log. before is the log as it was.
func (c *checker) removed(h *hosted, before []record, from int64) {
	t := c.parts[h.id]
	if t == nil || !slices.Contains(t.replicas, h.b.id) {
		return
	}
	var saved map[at]bool
	for offset := max(from, t.deleted); offset < int64(len(before)); offset++ {
		r := at{offset, before[offset]}
		givenUp, acked := t.acked[r]
		if !acked || len(c.holders(t.replicas, h.id, r)) > 0 {
			continue
		}
		if !givenUp {
			c.s.fail(24, "%s removed the last copy of the acknowledged record at offset %d: %s", h, offset, t)
			return
		}
		if saved == nil {
			saved = c.tails(h)
		}
		if !saved[r] {
			c.s.fail(24, "%s removed the last copy of the acknowledged record at offset %d, and it is not in stray/", h, offset)
			return
		}
		c.s.stats.strayed++
	}
}

// tails returns the records that a replica keeps in stray/.
func (c *checker) tails(h *hosted) map[at]bool {
	saved := map[at]bool{}
	tails, err := stray.ListTails(h.disk.fs, tailsDir)
	if errors.Is(err, fs.ErrNotExist) {
		return saved
	}
	for _, tail := range tails {
		_, failed := stray.ReadTail(h.disk.fs, tail.Path, func(batch []byte) error {
			records, err := parse(batch)
			for _, r := range records {
				saved[r] = true
			}
			return err
		})
		err = cmp.Or(err, failed)
	}
	if err != nil {
		c.s.fail(24, "%s cannot read the records in stray/: %v", h, err)
	}
	return saved
}

// auditCopies checks at the end that the leader has every acknowledged record that was not given up.
func (c *checker) auditCopies(id fsm.PartitionID, t *partitionModel) {
	for _, r := range t.owed(func(r at) bool { return !c.holds(t.leader, id, r) }) {
		c.s.fail(24, "in the end %s lacks the acknowledged record at offset %d, which no decision gave up",
			c.name(id), r.offset)
	}
	for r := range t.acked {
		if r.offset >= t.deleted && !c.holds(t.leader, id, r) {
			c.s.stats.givenUp++
		}
	}
}
