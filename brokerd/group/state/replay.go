package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Load replays one record. The caller must load the whole log, in order, before the first request.
func (s *Groups) Load(r machine.Stored) error {
	if txn := r.Transaction; txn != nil && txn.Marker {
		s.endTransaction(txn)
		return nil
	}
	e, err := decode(r.Record)
	if err != nil || e.partition == nil && !e.isGroup && e.consumer == nil {
		return err
	}
	s.apply(e, r)
	if e.isGroup {
		s.groups[e.group].restore(cmp.Or(e.value, &kmsg.GroupMetadataValue{}))
	}
	return nil
}

// Loaded finishes loading. Each restored member gets a full session timeout to find this coordinator.
func (s *Groups) Loaded(now time.Time, img *fsm.Image) machine.Effects {
	s.now = now
	s.SetImage(now, img)
	s.cleanup = now.Add(s.limits.CleanupInterval)
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		if g.consumer != nil {
			s.clearClassic(g)
			g.consumer.Loaded(s.env())
		}
		s.resume(g)
		s.advance(g)
	}
	return s.effects()
}

// resume starts the sessions of restored classic members. A group without a leader was converted from KIP-848 with an
// incomplete assignment, so it rebalances.
func (s *Groups) resume(g *group) {
	members := g.inOrder()
	for _, m := range members {
		s.touch(g, m)
	}
	if g.leader == "" && len(members) > 0 {
		g.leader = members[0].id
		s.rebalance(g)
	}
	s.account(g)
}

// fold applies a committed record that this coordinator wrote.
func (s *Groups) fold(r machine.Stored) {
	e, err := decode(r.Record)
	if err != nil {
		panic("cannot decode a record that this coordinator encoded: " + err.Error())
	}
	s.apply(e, r)
}

// apply applies e, which was decoded from r.
func (s *Groups) apply(e entry, r machine.Stored) {
	g := s.group(e.group)
	before := len(g.offsets)
	defer func() { s.offsets += len(g.offsets) - before }()
	switch {
	case e.consumer != nil:
		s.applyConsumer(g, e.consumer)
	case e.isGroup:
		g.recorded = e.value != nil
	case e.offset == nil:
		delete(g.offsets, *e.partition)
		s.dropPending(g, *e.partition)
	case r.Transaction != nil:
		e.offset.position = r.Offset
		s.addPending(r.Transaction.ProducerID, pendingKey{g, *e.partition}, *e.offset)
	default:
		e.offset.position = r.Offset
		g.offsets[*e.partition] = *e.offset
	}
}

// restore sets the group's generation and members from its metadata record.
func (g *group) restore(v *kmsg.GroupMetadataValue) {
	g.members, g.static = map[string]*member{}, map[string]string{}
	g.generation, g.protocolType, g.protocol = v.Generation, v.ProtocolType, text(v.Protocol)
	for _, from := range v.Members {
		m := &member{
			id: from.MemberID, instance: text(from.InstanceID), clientID: from.ClientID, host: from.ClientHost,
			session: millis(from.SessionTimeoutMillis), rebalanceTimeout: millis(from.RebalanceTimeoutMillis),
			protocols:  []kmsg.JoinGroupRequestProtocol{{Name: g.protocol, Metadata: slices.Clone(from.Subscription)}},
			assignment: slices.Clone(from.Assignment),
		}
		if from.RebalanceTimeoutMillis < 0 {
			m.rebalanceTimeout = m.session
		}
		g.add(m)
	}
	if _, ok := g.members[text(v.Leader)]; ok || v.Leader == nil {
		g.leader = text(v.Leader)
	}
	g.phase, g.since = stable, time.UnixMilli(v.CurrentStateTimestamp)
	if len(g.members) == 0 {
		g.phase, g.leader = empty, ""
	}
}

// text converts a null string to an empty one.
func text(nullable *string) string {
	if nullable == nil {
		return ""
	}
	return *nullable
}
