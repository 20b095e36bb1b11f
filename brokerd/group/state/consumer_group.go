package state

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// env returns the surroundings of a KIP-848 group for the current event.
func (s *Groups) env() consumer.Env {
	return consumer.Env{
		Config: &s.limits.Consumer, Now: s.now, Image: s.image, TopicsChanged: s.topicsChanged, Budget: s.budget,
		ClassicMembersMax: s.limits.MembersMax, NewMemberID: s.memberID,
	}
}

// SetImage stores the newest metadata. It visits no group: each one notices a change at its next heartbeat.
func (s *Groups) SetImage(_ time.Time, img *fsm.Image) machine.Effects {
	if s.image != nil && (!img.HasTopicsOf(s.image) || img.ACLSet() != s.image.ACLSet()) {
		s.topicsChanged = img.NextOffset()
	}
	s.image = img
	return machine.Effects{}
}

// startJob starts to resolve a regular expression. job may be nil. A group runs one job at a time, so its other
// expressions wait for a later heartbeat.
func (s *Groups) startJob(g *group, job *consumer.Job) {
	if job != nil && !g.resolving && g.resolved == nil {
		g.resolving = true
		s.out.Jobs = append(s.out.Jobs, job)
	}
}

// CompleteJob stores the result of a [consumer.Job].
func (s *Groups) CompleteJob(now time.Time, j machine.Job) machine.Effects {
	s.now = now
	job := j.(*consumer.Job)
	g := s.groups[job.Group] // resolving has kept it
	g.resolving, g.resolved = false, job
	s.advance(g)
	return s.effects()
}

// applyConsumer applies a committed record of a KIP-848 group. A group has that type while it has any such record.
func (s *Groups) applyConsumer(g *group, r *consumer.Record) {
	if g.consumer == nil {
		g.consumer = consumer.New(g.id)
	}
	g.consumer.Apply(*r)
	if !g.consumer.HasRecords() {
		g.consumer.Release(s.env())
		g.consumer = nil
	}
}

// settle brings the memory of a group in line with the records that a draft's write has committed, if any. classic is
// the classic group that the draft has decided on, or nil.
func (s *Groups) settle(g *group, classic *kmsg.GroupMetadataValue) {
	switch {
	case g.consumer != nil:
		s.clearClassic(g)
		g.consumer.Settle(s.env())
	case classic != nil:
		g.restore(classic)
		s.resume(g)
	}
}

// clearClassic forgets the classic members of a group.
func (s *Groups) clearClassic(g *group) {
	if g.protocolType != "" || len(g.members)+len(g.pending) > 0 {
		g.restore(&kmsg.GroupMetadataValue{})
		g.pending = map[string]pendingMember{}
		s.account(g)
	}
}

// upgrade handles a ConsumerGroupHeartbeat for a group that is not of that type. A join converts the group, together
// with its members, in one write. The group keeps its offsets.
func (s *Groups) upgrade(g *group, c *machine.Call) {
	req := c.Request.(*consumer.Heartbeat)
	if !req.IsJoin() {
		s.reply(c, req.Refuse(&consumer.Refusal{Err: kerr.GroupIDNotFound, Message: g.notOfType(g.id, consumerType)}))
		return
	}
	d := consumer.New(g.id).Draft(s.env())
	if len(g.members) > 0 {
		if refusal := d.Upgrade(g.asClassic()); refusal != nil {
			s.reply(c, req.Refuse(refusal))
			return
		}
	}
	resp := d.Handle(c).(*kmsg.ConsumerGroupHeartbeatResponse)
	if resp.ErrorCode != 0 {
		s.reply(c, resp)
		return
	}
	records := d.Close()
	if g.recorded || g.writes > 0 {
		records = append(records, groupTombstone(g.id))
	}
	// The draft has the members' last assignments. A SyncGroup that is being written must not hand out newer ones.
	for _, m := range g.inOrder() {
		s.failParked(m, kerr.RebalanceInProgress)
		s.touch(g, m)
	}
	if g.phase == completingRebalance {
		s.rebalance(g)
	}
	g.decided = append(g.decided, heldCall{Call: c, response: resp})
	s.writeDraft(g, d, records)
}

func (g *group) asClassic() consumer.ClassicGroup {
	classic := consumer.ClassicGroup{Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol}
	for _, m := range g.inOrder() {
		classic.Members = append(classic.Members, consumer.ClassicMember{
			ID: m.id, Instance: m.instance, ClientID: m.clientID, Host: m.host,
			Session: m.session, RebalanceTimeout: m.rebalanceTimeout,
			Protocols: m.protocols, Assignment: m.assignment,
		})
	}
	return classic
}

// notOfType returns the message of GROUP_ID_NOT_FOUND. Kafka's tools and tests compare it. g may be nil.
func (g *group) notOfType(id, kind string) string {
	if g == nil || g.isUnused() {
		return fmt.Sprintf("Group %s not found.", id)
	}
	return fmt.Sprintf("Group %s is not a %s group.", id, kind)
}

// describeConsumer handles ConsumerGroupDescribe for one group.
func (s *Groups) describeConsumer(c *machine.Call, req *kmsg.ConsumerGroupDescribeRequest) {
	id := req.Groups[0]
	resp := Refuse(req, kerr.GroupIDNotFound).(*kmsg.ConsumerGroupDescribeResponse)
	if g := s.groups[id]; g != nil && g.consumer != nil {
		resp.Groups[0] = g.consumer.Describe(s.env())
	} else {
		resp.Groups[0].ErrorMessage = kmsg.StringPtr(g.notOfType(id, consumerType))
	}
	s.reply(c, resp)
}

// isDue reports whether a member of a KIP-848 group may have expired.
func (g *group) isDue(now time.Time) bool {
	next := g.consumer.Next()
	return !next.IsZero() && !now.Before(next)
}
