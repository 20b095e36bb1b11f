package main

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/leveltest"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Images with fewer than checkFullBelow partitions are fully checked after each entry, larger ones every checkInterval
// entries.
const (
	checkFullBelow = 40
	checkInterval  = 32
)

// Violation describes a failed check.
type Violation struct {
	// Invariant is the number in docs/internals/invariants.md, or 0 for any other check.
	Invariant int
	Text      string
	// Step and At are the event number and the virtual time of the failure.
	Step int
	At   int64
}

func (v *Violation) String() string { return fmt.Sprintf("I%d: %s", v.Invariant, v.Text) }

// checker checks the invariants during a run. It sees the memory and disk of every process, and every response.
type checker struct {
	s *Sim
	// head is the newest image on any node. digests holds the digest of every image so far, by next metadata offset.
	head    *fsm.Image
	digests map[int64]fsm.Digest
	// backup is the oldest image that has the topics of head.
	backup *fsm.Image
	// effective counts the entries that took effect.
	effective int
	// topicNames includes deleted topics.
	topicNames map[fsm.UUID]string
	// topics holds the ids of existing topics by name.
	topics map[string]fsm.UUID
	parts  map[fsm.PartitionID]*partitionModel
	// requests holds all client requests by id. open holds those without a response.
	requests map[fsm.UUID]*requestState
	open     []*requestState
	// settings holds the configs, computed from the records.
	settings *settings
	// registered are the brokers that ever registered.
	registered map[int32]bool
	// active holds the brokers that are unfenced and not shutting down. stopping holds those that are shutting down.
	active, stopping map[int32]bool
	// brokerDirs are the directories in the registrations.
	brokerDirs map[int32][]fsm.UUID
	// running holds the reassignments at every metadata offset so far. rerouted is set if they may have changed.
	running  []movesFrom
	rerouted bool
	// drained holds the brokers that accept no new replicas.
	drained map[int32]bool
	// reason is the code of the batch that is being checked.
	reason string
}

func newChecker(s *Sim, genesis *fsm.Image) *checker {
	c := &checker{
		s: s, head: genesis, backup: genesis, digests: map[int64]fsm.Digest{genesis.NextOffset(): genesis.Digest()},
		topicNames: map[fsm.UUID]string{}, topics: map[string]fsm.UUID{}, parts: map[fsm.PartitionID]*partitionModel{},
		requests: map[fsm.UUID]*requestState{}, settings: newSettings(genesis),
		registered: map[int32]bool{}, brokerDirs: map[int32][]fsm.UUID{},
		active: map[int32]bool{}, stopping: map[int32]bool{}, drained: map[int32]bool{},
	}
	return c
}

// folded checks the result of applying an entry on a quorum node (I1, I2, I3, I6, I21).
func (c *checker) folded(n *node, before *fsm.Image, e *logEntry, res fsm.Result) {
	switch {
	case res.Outcome == fsm.Broken:
		c.s.fail(3, "%s: an entry passed the guard but failed to fold: %v", n.name, res.Err)
		return
	case res.Outcome == fsm.Dropped:
		c.s.stats.dropped[res.Mismatch.Check]++
		if res.Image != before {
			c.s.fail(2, "%s: a dropped entry changed the image", n.name)
		}
		c.s.tracef("%s drops an entry at %d: %v", n.name, before.AppliedOffset(), res.Mismatch)
		return
	case res.Alarm != nil:
		c.s.fail(1, "%s: the image differs from the one that the controller used for this entry: %v", n.name, res.Alarm)
		return
	case e.forge:
		c.s.fail(19, "%s: an entry of another lineage took effect", n.name)
		return
	case before.EpochBase()+int64(e.term) != res.Image.ControllerEpoch():
		c.s.fail(21, "%s: an entry of term %d took effect under the claim of controller epoch %d",
			n.name, e.term, res.Image.ControllerEpoch())
		return
	}
	c.grew(n.name, before, res.Image)
	c.same(n.name, res.Image)
	switch {
	case c.s.violation != nil:
	case res.Image.NextOffset() > c.head.NextOffset():
		c.advance(n, e.env, res)
	case touchesConfigs(res.Delta):
		c.configured(n.name, res.Image)
	}
}

// grew checks that the offset and epoch of an image never decrease (I6).
func (c *checker) grew(who string, before, after *fsm.Image) {
	if before.Lineage().ID != after.Lineage().ID || after.NextOffset() < before.NextOffset() ||
		after.ControllerEpoch() < before.ControllerEpoch() {
		c.s.fail(6, "%s: invalid transition from %s %d (controller epoch %d) to %s %d (controller epoch %d)",
			who, before.Lineage().ID, before.NextOffset(),
			before.ControllerEpoch(), after.Lineage().ID, after.NextOffset(), after.ControllerEpoch())
	}
}

// same checks that an image equals all other images at its metadata offset (I1).
func (c *checker) same(who string, img *fsm.Image) {
	was, known := c.digests[img.NextOffset()]
	if !known {
		c.digests[img.NextOffset()] = img.Digest()
	} else if was != img.Digest() {
		c.s.fail(1, "%s: digest %s at metadata offset %d, others had %s", who, img.Digest(), img.AppliedOffset(), was)
	}
}

// followed checks the result of applying an entry on a broker.
func (c *checker) followed(b *broker, before *fsm.Image, e *fed, res fsm.Result) {
	switch {
	case res.Outcome != fsm.Applied:
		c.s.fail(1, "%s cannot apply the entry at metadata offset %d: %s, %v, %v",
			b.name, e.first, res.Outcome, res.Mismatch, res.Err)
	case res.Alarm != nil:
		c.s.fail(1, "%s: the image differs from the one that the controller used for this entry: %v", b.name, res.Alarm)
	default:
		c.grew(b.name, before, res.Image)
		c.same(b.name, res.Image)
		if touchesConfigs(res.Delta) {
			c.configured(b.name, res.Image)
		}
	}
}

// advance applies a committed entry to the checker's model.
func (c *checker) advance(n *node, env *metadatav1.Envelope, res fsm.Result) {
	c.head = res.Image
	c.effective++
	c.s.stats.entries++
	c.s.tracef("%s applies metadata offsets %d to %d: %s",
		n.name, res.FirstOffset, res.Image.AppliedOffset(), describeEntry(env))
	if err := leveltest.Check(env, c.head.Level()); err != nil {
		c.s.fail(3, "the entry at metadata offset %d: %v", res.FirstOffset, err)
		return
	}
	if c.head.NumPartitions() <= checkFullBelow || c.effective%checkInterval == 0 {
		if err := fsm.Check(c.head); err != nil {
			c.s.fail(0, "after metadata offset %d: %v", c.head.AppliedOffset(), err)
			return
		}
	}
	for _, batch := range env.GetBatches() {
		c.batch(batch)
	}
	c.settings.keep(c.head.NextOffset())
	c.keepMoves()
	c.keepBackup(res.Delta)
	if touchesConfigs(res.Delta) {
		c.configured(n.name, res.Image)
	}
	c.compare(res.Delta)
}

// batch applies the records of one decision to the model.
func (c *checker) batch(b *metadatav1.Batch) {
	c.reason = b.GetReason().GetCode()
	after := c.tookEffect(b)
	c.moved(b)
	for _, r := range b.GetRecords() {
		c.record(r, b)
		c.noteActive(r)
	}
	after()
	for _, fate := range c.open {
		c.look(fate)
	}
}

// noteActive tracks which brokers are active.
func (c *checker) noteActive(r *metadatav1.Record) {
	if b := r.GetRegisterBroker(); b != nil {
		c.active[b.GetBrokerId()], c.stopping[b.GetBrokerId()] = !b.GetFenced() &&
			!b.GetInControlledShutdown(), b.GetInControlledShutdown()
	}
	if ch := r.GetBrokerRegistrationChange(); ch != nil {
		id := ch.GetBrokerId()
		if ch.InControlledShutdown != nil {
			c.stopping[id] = ch.GetInControlledShutdown()
		}
		if ch.Hold != nil {
			c.drained[id] = ch.GetHold() != holdNone
		}
		if ch.Fenced != nil {
			c.active[id] = !ch.GetFenced()
		}
		c.active[id] = c.active[id] && !c.stopping[id]
	}
}

// record applies one record to the partition model, a simple second implementation of the fold.
func (c *checker) record(r *metadatav1.Record, b *metadatav1.Batch) {
	switch {
	case r.GetTopic() != nil:
		id, _ := fsm.UUIDFromBytes(r.GetTopic().GetTopicId())
		if was, twice := c.topicNames[id]; twice {
			c.s.fail(10, "topic id %s was reused: first for %s, now for %s", id, was, r.GetTopic().GetName())
		}
		c.topicNames[id], c.topics[r.GetTopic().GetName()] = r.GetTopic().GetName(), id
	case r.GetPartition() != nil:
		p := r.GetPartition()
		topic, _ := fsm.UUIDFromBytes(p.GetTopicId())
		c.parts[fsm.PartitionID{Topic: topic, Partition: p.GetPartitionId()}] = newPartitionModel(p)
	case r.GetPartitionChange() != nil:
		p := r.GetPartitionChange()
		topic, _ := fsm.UUIDFromBytes(p.GetTopicId())
		id := fsm.PartitionID{Topic: topic, Partition: p.GetPartitionId()}
		if t := c.parts[id]; t != nil {
			c.change(id, t, p, b)
		}
	case r.GetRemoveTopic() != nil:
		topic, _ := fsm.UUIDFromBytes(r.GetRemoveTopic().GetTopicId())
		delete(c.topics, c.topicNames[topic])
		c.settings.forget(c.topicNames[topic])
		for id, t := range c.parts {
			if id.Topic == topic {
				t.gone, c.rerouted = true, true
				delete(c.parts, id)
			}
		}
	case r.GetRegisterBroker() != nil:
		c.registered[r.GetRegisterBroker().GetBrokerId()] = true
		c.registeredDirs(r.GetRegisterBroker().GetBrokerId(), uuids(r.GetRegisterBroker().GetDirectories()), false)
	case r.GetBrokerRegistrationChange().GetDirectories() != nil:
		ch := r.GetBrokerRegistrationChange()
		c.registeredDirs(ch.GetBrokerId(), uuids(ch.GetDirectories().GetUuids()), true)
	case r.GetConfig() != nil:
		c.settings.set(r.GetConfig())
	case r.GetClearElr() != nil:
		c.clearELR(r.GetClearElr().GetTopicName())
	}
}

// compare checks that the real fold agrees with the model (I8, I9).
func (c *checker) compare(d *fsm.Delta) {
	for _, b := range d.Brokers {
		if b.New != nil && !slices.Equal(b.New.Directories, c.brokerDirs[b.ID]) {
			c.s.fail(7, "broker %d has directories %v in the image, in the records %v",
				b.ID, b.New.Directories, c.brokerDirs[b.ID])
		}
	}
	for _, topic := range d.Topics {
		for _, pd := range topic.Partitions {
			id := fsm.PartitionID{Topic: topic.ID, Partition: pd.Partition}
			t := c.parts[id]
			switch p := pd.New; {
			case (p == nil) != (t == nil):
				c.s.fail(11, "%s: in the image %v, in the records %v", c.name(id), p, t)
			case p == nil:
			case p.Leader != t.leader || p.LeaderEpoch != t.leaderEpoch ||
				p.PartitionEpoch != t.partitionEpoch || !slices.Equal(p.ISR, t.isr) || !t.placedAs(p):
				c.s.fail(9, "%s: the image has %+v, the records say %s", c.name(id), *p, t)
			}
		}
	}
}

func (c *checker) name(id fsm.PartitionID) string {
	if name, ok := c.topicNames[id.Topic]; ok {
		return fmt.Sprintf("%s-%d", name, id.Partition)
	}
	return fmt.Sprintf("%s-%d", id.Topic, id.Partition)
}

func describeEntry(env *metadatav1.Envelope) string {
	text := ""
	for i, b := range env.GetBatches() {
		if i > 0 {
			text += "; "
		}
		text += b.GetReason().GetText()
	}
	return text
}
