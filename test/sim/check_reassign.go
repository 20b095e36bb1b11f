package main

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// placement is the model of a partition's reassignment, eligible leader replicas and directories.
type placement struct {
	adding, removing, elr, lastKnown []int32
	// dirs holds the directory of each replica. It is empty if the directories are implicit.
	dirs []fsm.UUID
}

// place folds a record.
func (t *partitionModel) place(p *metadatav1.PartitionChange) {
	for _, l := range []struct {
		to   *[]int32
		from *metadatav1.BrokerIDs
	}{
		{&t.replicas, p.GetReplicas()},
		{&t.adding, p.GetAddingReplicas()},
		{&t.removing, p.GetRemovingReplicas()},
		{&t.elr, p.GetEligibleLeaderReplicas()},
		{&t.lastKnown, p.GetLastKnownElr()},
	} {
		if l.from != nil {
			*l.to = l.from.GetIds()
		}
	}
	if p.Directories != nil {
		t.dirs = uuids(p.GetDirectories().GetUuids())
	}
}

// placedAs reports whether p matches the model.
func (t *partitionModel) placedAs(p *fsm.Partition) bool {
	return slices.Equal(p.Replicas, t.replicas) &&
		slices.Equal(p.Adding, t.adding) && slices.Equal(p.Removing, t.removing) &&
		slices.Equal(p.ELR, t.elr) && slices.Equal(p.LastKnownELR, t.lastKnown) &&
		p.Recovering == t.recovering && slices.Equal(p.Directories, t.dirs)
}

func (t *partitionModel) String() string {
	return fmt.Sprintf("replicas %v, ISR %v, leader %d in leader epoch %d, partition epoch %d, adding %v, removing %v, ELR %v, last known %v, directories %v",
		t.replicas, t.isr, t.leader, t.leaderEpoch, t.partitionEpoch, t.adding, t.removing, t.elr, t.lastKnown, t.dirs)
}

// moving reports whether a reassignment is running.
func (t *partitionModel) moving() bool { return len(t.adding)+len(t.removing) > 0 }

// complete reports whether a reassignment may finish. All added replicas must be in the ISR, and the ISR must keep
// minISR members. If the replication factor shrinks, all remaining replicas must be in the ISR.
func (a aim) complete(minISR int) bool {
	stay, inSync := minus(a.replicas, a.removing), minus(a.isr, a.removing)
	if len(inSync) < min(minISR, len(stay)) {
		return false
	}
	if len(a.adding) >= len(a.removing) {
		stay = a.adding
	}
	return len(inSync) > 0 && len(minus(stay, inSync)) == 0
}

// minus returns list without the elements of gone.
func minus(list, gone []int32) []int32 {
	return kept(list, func(id int32) bool { return !slices.Contains(gone, id) })
}

// change applies a partition change to the model and checks the result.
func (c *checker) change(id fsm.PartitionID, t *partitionModel, p *metadatav1.PartitionChange, b *metadatav1.Batch) {
	was := *t
	joined := t.change(p)
	if t.recovering && (!was.recovering || t.leader >= 0 && !was.counts(t.leader)) {
		c.electedUncleanly(id, &was, t)
	}
	c.keepsCopies(id, &was, t)
	c.changedISR(id, t, joined)
	c.placesServed(id, &was, t, b)
	c.moves(id, &was, t, b.GetCause().GetRequestKind() == movesKind)
	c.keepsPromises(id, &was, t)
	c.rerouted = c.rerouted || was.moving() || t.moving()
}

// electedUncleanly checks that an unclean election was allowed, and stops checking the partition for lost records. It
// is allowed if the topic config enables it, or if no replica is known to have all records (KIP-966). With
// flush.messages=1 the second case must lose nothing (I24).
func (c *checker) electedUncleanly(id fsm.PartitionID, was, t *partitionModel) {
	lastKnown := len(was.isr) == 0 && len(was.elr) <= 1 && slices.Equal(t.replicas, []int32{t.leader})
	longest := len(was.isr)+len(was.elr) == 0 && c.hasLongestLog(id, was, t.leader)
	// A log that extends a complete one does not wait for ever. It must lose nothing.
	extendsComplete := c.s.opt.Durable && len(was.isr) == 0 &&
		time.Duration(c.s.agenda.now-was.leaderlessSince) >= completeWait
	if !lastKnown && !longest && !extendsComplete && !c.allowsLoss(id.Topic) {
		c.s.fail(17, "%s: broker %d was elected uncleanly, which is not allowed: %s", c.name(id), t.leader, was)
	}
	c.s.stats.recoveries++
	if !c.s.opt.Durable || c.allowsLoss(id.Topic) {
		c.giveUp(t)
	}
}

// moves checks a change during a reassignment. The reassignment must finish with its target replicas, exactly when they
// are in sync, and a removed replica must not lead. As in Kafka, an election from outside the ISR does not finish it.
func (c *checker) moves(id fsm.PartitionID, was, t *partitionModel, asked bool) {
	minISR := c.controllerMinISR(c.topicNames[id.Topic])
	switch {
	case t.leader >= 0 && !slices.Contains(t.replicas, t.leader):
		c.s.fail(8, "%s is led by broker %d, which is not a replica: %s", c.name(id), t.leader, t)
	// The next change ends the move.
	case t.moving() && !slices.Contains(was.isr, t.leader) && slices.Equal(t.isr, []int32{t.leader}):
	case t.moving() && !t.recovering && aim{t.replicas, t.isr, t.adding, t.removing}.complete(minISR):
		c.s.fail(8, "%s has reached its target replicas, but the reassignment has not completed: %s", c.name(id), t)
	case !was.moving() || asked: // move.plan has checked this request
	case t.moving():
		if !slices.Equal(was.replicas, t.replicas) {
			c.s.fail(8, "%s changed its replicas during a reassignment: %s; was %s", c.name(id), t, was)
		}
	case !slices.Equal(t.replicas, minus(was.replicas, was.removing)):
		c.s.fail(8, "the reassignment of %s started as %s and ended in the wrong state %s", c.name(id), was, t)
	case !aim{was.replicas, t.isr, was.adding, was.removing}.complete(minISR):
		c.s.fail(17, "%s completed its reassignment without all replicas: %s; was %s", c.name(id), t, was)
	}
}

// keepsPromises checks that at least one remaining replica has all acknowledged records (I17).
func (c *checker) keepsPromises(id fsm.PartitionID, was, t *partitionModel) {
	if t.excused || len(minus(was.replicas, t.replicas)) == 0 {
		return
	}
	for _, broker := range t.replicas {
		shadow := c.shadow(broker, id)
		if t.damaged[broker] || t.holdsAll(shadow) {
			return
		}
	}
	c.s.fail(17, "%s has no replica left with all acknowledged records: %s; was %s", c.name(id), t, was)
}

// holdsAll reports whether a log has all acknowledged records.
func (t *partitionModel) holdsAll(shadow []record) bool {
	for offset, value := range t.promised {
		if value != 0 && !t.safe(shadow, int64(offset)) {
			return false
		}
	}
	return true
}

// clearELR empties the lists of eligible leaders, of one topic or of all. A partition without an ISR keeps them.
func (c *checker) clearELR(topic string) {
	for id, t := range c.parts {
		if (topic == "" || c.topicNames[id.Topic] == topic) && len(t.isr) > 0 && len(t.elr)+len(t.lastKnown) > 0 {
			none := &metadatav1.BrokerIDs{}
			t.change(&metadatav1.PartitionChange{EligibleLeaderReplicas: none, LastKnownElr: none})
		}
	}
}

// movesFrom holds the reassignments in progress, starting at a metadata offset.
type movesFrom struct {
	next int64
	text string
}

// keepMoves records the current reassignments for movesAt.
func (c *checker) keepMoves() {
	if !c.rerouted {
		return
	}
	c.rerouted = false
	text := ""
	ids := kept(sortedKeys(c.parts), func(id fsm.PartitionID) bool { return c.parts[id].moving() })
	slices.SortFunc(ids, func(a, b fsm.PartitionID) int {
		return cmp.Or(cmp.Compare(c.topicNames[a.Topic], c.topicNames[b.Topic]), cmp.Compare(a.Partition, b.Partition))
	})
	for _, id := range ids {
		t := c.parts[id]
		text += fmt.Sprintf("%s: %v +%v -%v; ", c.name(id), t.replicas, t.adding, t.removing)
	}
	if len(c.running) == 0 || c.running[len(c.running)-1].text != text {
		c.running = append(c.running, movesFrom{c.head.NextOffset(), text})
	}
}

// movesAt returns the reassignments of the image with the given next metadata offset.
func (c *checker) movesAt(next int64) string {
	i := sort.Search(len(c.running), func(i int) bool { return c.running[i].next > next })
	if i == 0 {
		return ""
	}
	return c.running[i-1].text
}
