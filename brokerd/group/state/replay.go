package state

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Load takes in a record of the partition's log. Records are loaded in the log's order, before anything is asked.
func (s *Groups) Load(r Record) error {
	e, err := decode(r)
	if err != nil || e.partition == nil && !e.isGroup {
		return err
	}
	s.apply(e)
	if e.value != nil {
		s.groups[e.group].restore(e.value)
	}
	return nil
}

// Loaded ends the loading. The members that the log knows have a whole session to be heard.
func (s *Groups) Loaded(now time.Time) {
	s.now = now
	s.cleanup = now.Add(s.limits.CleanupInterval)
	for _, g := range s.groups {
		for _, m := range g.members {
			s.touch(g, m)
		}
		s.account(g)
		s.dropIfUnused(g)
	}
}

// fold takes in a record that we have written.
func (s *Groups) fold(r Record) {
	e, err := decode(r)
	if err != nil {
		panic("a record that was made here cannot be read: " + err.Error())
	}
	s.apply(e)
}

// apply is the only place where committed offsets change.
func (s *Groups) apply(e entry) {
	g := s.group(e.group)
	before := len(g.offsets)
	defer func() { s.offsets += len(g.offsets) - before }()
	switch {
	case e.isGroup:
		g.recorded = e.value != nil
	case e.offset != nil:
		g.offsets[*e.partition] = *e.offset
	default:
		delete(g.offsets, *e.partition)
	}
}

// restore brings back the members of the last generation.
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
	if _, ok := g.members[text(v.Leader)]; ok {
		g.leader = text(v.Leader)
	}
	g.phase, g.since = stable, time.UnixMilli(v.CurrentStateTimestamp)
	if len(g.members) == 0 {
		g.phase, g.leader = empty, ""
	}
}

// text is what a nullable string says; null and nothing are the same here.
func text(nullable *string) string {
	if nullable == nil {
		return ""
	}
	return *nullable
}
