package main

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// stepped checks a Core after a step (I3, I20, I21).
func (c *checker) stepped(n *node) {
	st := n.core.Status()
	if st.Active {
		n.noteSilence()
	}
	switch {
	case st.Counts.FoldFailures > 0:
		c.s.fail(3, "%s made a decision that does not fold", n.name)
	case st.InFlight > c.s.opt.Depth:
		c.s.fail(20, "%s has %d entries in flight, %d are allowed", n.name, st.InFlight, c.s.opt.Depth)
	case st.Phase == active.Open && n.img.ClaimOffset() > st.ClaimOffset:
		c.s.fail(21, "%s decides under the claim at offset %d, but has applied the claim at offset %d",
			n.name, st.ClaimOffset, n.img.ClaimOffset())
	}
}

// proposed checks that a proposal is within its size limit (I20) and expires no session early.
func (c *checker) proposed(n *node, e active.Propose, env *metadatav1.Envelope) {
	if len(e.Entry) > fsm.MaxEntryBytes {
		c.s.fail(20, "%s proposes an entry of %d bytes", n.name, len(e.Entry))
	}
	for _, b := range env.GetBatches() {
		if b.GetReason().GetCode() != "session_expired" {
			continue
		}
		for _, id := range fencedBy(b) {
			silent := time.Duration(c.s.agenda.now - max(n.heard[id], n.openedAt))
			if silent < c.s.opt.Session {
				c.s.fail(7, "%s fenced broker %d after %s without a heartbeat, but the session timeout is %s",
					n.name, id, silent, c.s.opt.Session)
			}
		}
	}
}

// fencedBy lists the brokers that a batch takes out of service.
func fencedBy(b *metadatav1.Batch) (ids []int32) {
	for _, r := range b.GetRecords() {
		if ch := r.GetBrokerRegistrationChange(); ch != nil && ch.Fenced != nil && ch.GetFenced() {
			ids = append(ids, ch.GetBrokerId())
		}
	}
	return ids
}

// moved checks and counts the fencings and unfencings of a batch.
func (c *checker) moved(b *metadatav1.Batch) {
	for _, r := range b.GetRecords() {
		ch := r.GetBrokerRegistrationChange()
		if ch == nil || ch.Fenced == nil {
			continue
		}
		broker, epoch := c.s.brokerByID(ch.GetBrokerId()), ch.GetBrokerEpoch()
		if ch.GetFenced() {
			c.s.stats.fencings[b.GetReason().GetCode()]++
		}
		// The broker may have registered again in the same entry.
		reg, ok := c.head.Broker(broker.id)
		if !ok || reg.Epoch != epoch || !broker.up || broker.incarnation != reg.IncarnationID {
			continue
		}
		switch {
		case ch.GetFenced() && b.GetReason().GetCode() == "probe_refused":
			c.s.fail(7, "%s was fenced by a port probe, but it is running", broker.name)
		case !ch.GetFenced() && (broker.img == nil || broker.img.AppliedOffset() < epoch):
			c.s.fail(7, "%s is unfenced before it has applied its registration at metadata offset %d", broker.name, epoch)
		}
	}
}

// saidGoodbye checks that a broker is fenced soon after its final heartbeat, without waiting for its session to expire.
// The check is skipped if the claim ends first.
func (c *checker) saidGoodbye(n *node, id int32, epoch int64) {
	claims, life := n.core.Status().Counts.Claims, n.life
	c.s.agenda.after(fencingSlack, &n.proc, func() {
		reg, ok := n.img.Broker(id)
		st := n.core.Status()
		lasted := n.life == life && st.Counts.Claims == claims &&
			st.Phase == active.Open && st.InFlight == 0 && st.Queued == 0
		if lasted && ok && reg.Epoch == epoch && !reg.Fenced && n == c.s.raft.leader {
			c.s.fail(7, "broker %d sent its final heartbeat to %s, but is still in service %s later", id, n.name, fencingSlack)
		}
	})
}

// followerEpochs checks that a leader never accepts an older broker epoch of a follower after a newer one (I19).
func (c *checker) followerEpochs(h *hosted, st replica.DriverState) {
	if h.known == nil || h.knownIn != st.LeaderEpoch {
		h.known, h.knownIn = map[int32]int64{}, st.LeaderEpoch
	}
	for _, id := range sortedInts(st.Followers) {
		epoch := st.Followers[id].BrokerEpoch
		if was, ok := h.known[id]; ok && epoch < was {
			c.s.fail(19, "%s accepted a fetch from broker %d with broker epoch %d, after one with epoch %d", h, id, epoch, was)
		}
		h.known[id] = epoch
	}
}

// putAway checks that a broker never drops a replica that is assigned to it (I22).
func (c *checker) putAway(b *broker, id fsm.PartitionID) {
	if p, ok := b.img.Partition(id); ok && slices.Contains(p.Replicas, b.id) {
		c.s.fail(22, "%s dropped its replica of %s, but is still in the replica list %v", b.name, c.name(id), p.Replicas)
	}
}

// roles checks that a broker hosts and leads only the partitions that its metadata assigns to it (I14).
func (c *checker) roles(b *broker, d *fsm.Delta) {
	for _, t := range d.Topics {
		for _, pd := range t.Partitions {
			id := fsm.PartitionID{Topic: t.ID, Partition: pd.Partition}
			h := b.replicas[id]
			if h == nil || c.s.violation != nil {
				continue
			}
			p, ok := b.img.Partition(id)
			switch st := h.solo.State(); {
			case !ok || !slices.Contains(p.Replicas, b.id):
				c.s.fail(14, "%s kept its replica of %s, but is not in the replica list %v", b.name, c.name(id), p.Replicas)
			case st.Leader && p.Leader != b.id:
				c.s.fail(14, "%s still leads %s, but the leader is broker %d", b.name, c.name(id), p.Leader)
			}
		}
	}
}

// deltaImage is an image put together from deltas alone.
type deltaImage struct {
	partitions map[fsm.PartitionID]fsm.Partition
	brokers    map[int32]fsm.Broker
	topics     map[fsm.UUID]string
	configs    map[fsm.ConfigResource][]fsm.ConfigEntry
	count      int
}

func newDeltaImage() *deltaImage {
	return &deltaImage{
		partitions: map[fsm.PartitionID]fsm.Partition{}, brokers: map[int32]fsm.Broker{},
		topics: map[fsm.UUID]string{}, configs: map[fsm.ConfigResource][]fsm.ConfigEntry{},
	}
}

// fold applies a delta. Changed configs are read from img, because the delta only names them.
func (s *deltaImage) fold(d *fsm.Delta, img *fsm.Image) {
	for _, r := range d.Configs {
		s.configs[r] = img.Configs(r)
	}
	for _, b := range d.Brokers {
		if delete(s.brokers, b.ID); b.New != nil {
			s.brokers[b.ID] = *b.New
		}
	}
	for _, t := range d.Topics {
		if delete(s.topics, t.ID); t.New != nil {
			s.topics[t.ID] = t.Name
		}
		for _, p := range t.Partitions {
			id := fsm.PartitionID{Topic: t.ID, Partition: p.Partition}
			if delete(s.partitions, id); p.New != nil {
				s.partitions[id] = *p.New
			}
		}
	}
}

// differs returns the first difference from img, or "".
func (s *deltaImage) differs(img *fsm.Image) string {
	if len(s.topics) != img.NumTopics() || len(s.partitions) != img.NumPartitions() || len(s.brokers) != img.NumBrokers() {
		return "number of topics, partitions or brokers"
	}
	for id, was := range s.partitions {
		p, ok := img.Partition(id)
		if !ok || p.Leader != was.Leader || p.LeaderEpoch != was.LeaderEpoch || p.PartitionEpoch != was.PartitionEpoch ||
			!slices.Equal(p.ISR, was.ISR) || !slices.Equal(p.Replicas, was.Replicas) {
			return "partition " + id.Topic.String()
		}
	}
	for id, was := range s.brokers {
		b, ok := img.Broker(id)
		if !ok || b.Epoch != was.Epoch || b.Fenced != was.Fenced || b.InControlledShutdown != was.InControlledShutdown {
			return "a broker"
		}
	}
	for r, was := range s.configs {
		_, ok := img.TopicByName(r.Name)
		if (ok || r.Type != metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC) && !slices.Equal(img.Configs(r), was) {
			return "configs"
		}
	}
	return ""
}

// compareInterval is how many deltas may come between two comparisons.
const compareInterval = 64

// heardOf applies a broker's delta to the rebuilt image. It compares that with the real image periodically and after
// each snapshot (I5).
func (c *checker) heardOf(b *broker, d *fsm.Delta) {
	b.fromDeltas.fold(d, b.img)
	if b.fromDeltas.count++; !d.Snapshot && b.fromDeltas.count%compareInterval != 0 {
		return
	}
	if where := b.fromDeltas.differs(b.img); where != "" {
		c.s.fail(5, "%s at metadata offset %d: the state built from deltas differs from the image: %s",
			b.name, b.img.AppliedOffset(), where)
	}
}

// alterPartitions decides ISR proposals, and checks that no accepted one has an old epoch (I19). Such a proposal loses
// a record in too few runs.
func (s *Sim) alterPartitions(
	img *fsm.Image, env *controller.Env, req *controllerv1.AlterPartitionsRequest,
) controller.Decision[*controllerv1.AlterPartitionsResponse] {
	d := s.plant.alterPartitions(img, env, req)
	restarted := func(m *controllerv1.ISRMember) bool {
		b, ok := img.Broker(m.GetBrokerId())
		return !ok || m.GetBrokerEpoch() != -1 && m.GetBrokerEpoch() != b.Epoch
	}
	for i, result := range d.Reply.GetPartitions() {
		item := req.GetPartitions()[i]
		id := fsm.PartitionID{Topic: fsm.UUID(item.GetTopicId()), Partition: item.GetPartitionId()}
		p, _ := img.Partition(id)
		if result.GetError() == nil &&
			(item.GetPartitionEpoch() != p.PartitionEpoch || slices.ContainsFunc(item.GetNewIsr(), restarted)) {
			s.fail(19, "%s accepted a proposal of broker %d with an old partition epoch or broker epoch",
				s.check.name(id), req.GetBrokerId())
		}
	}
	return d
}
