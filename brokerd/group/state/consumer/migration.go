package consumer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ClassicGroup is a classic group that is about to be converted.
type ClassicGroup struct {
	Generation int32
	// Protocol is the assignor of the last generation. It is empty if the group has not completed one.
	ProtocolType, Protocol string
	Members                []ClassicMember
}

// ClassicMember is a member of a [ClassicGroup].
type ClassicMember struct {
	ID, Instance, ClientID, Host string
	Session, RebalanceTimeout    time.Duration
	Protocols                    []kmsg.JoinGroupRequestProtocol
	// Assignment is what the member last received from SyncGroup. It is empty if there was none.
	Assignment []byte
}

// Upgrade fills a group without records from a classic group that has members. Each member keeps its last assignment,
// and the generation becomes its epoch. After a refusal, the caller must discard the draft.
func (d *Draft) Upgrade(classic ClassicGroup) *Refusal {
	cannot := func(reason string) *Refusal { // Kafka's tests compare the text
		return refuse(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s", d.g.id, reason)
	}
	switch {
	case d.env.NoUpgrade:
		return cannot("group.consumer.migration.policy forbids it. Stop all members first.")
	case classic.ProtocolType != ProtocolType:
		return cannot("its members are not consumers. Use another group id.")
	case len(classic.Members) > d.env.MembersMax:
		return cannot("it has more members than group.consumer.max.size allows.")
	}
	epoch := max(classic.Generation, firstEpoch)
	for _, m := range classic.Members {
		if !d.g.hasRoomForKeys(m.ID) {
			return cannot("its ids are too long for so many members. Use shorter ids.")
		}
		chosen := slices.IndexFunc(m.Protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return p.Name == classic.Protocol })
		p, _, wellFormed := classicProfile(m.Protocols, max(0, chosen))
		var last kmsg.ConsumerMemberAssignment
		if !wellFormed || len(m.Assignment) > 0 && last.ReadFrom(m.Assignment) != nil {
			return cannot("a member has a malformed subscription or assignment. Stop all members first.")
		}
		if len(last.UserData) > 0 {
			return cannot("an unsupported custom assignor is in use. Please refer to the documentation or switch to a default assignor before re-attempting the upgrade.")
		}
		p.instance, p.clientID, p.host, p.session, p.rebalanceTimeout = m.Instance, m.ClientID, m.Host, m.Session, m.RebalanceTimeout
		var grants []grant
		for _, t := range last.Topics {
			for _, partition := range partitionsNamed(d.env.Image, t.Topic, t.Partitions) {
				grants = append(grants, grant{partition, epoch})
			}
		}
		grants = sortGrants(grants)
		d.put(change{profileKey, m.ID, p}, change{targetKey, m.ID, &target{partitionsOf(grants)}},
			change{assignmentKey, m.ID, &assignment{epoch: epoch, previousEpoch: epoch, assigned: grants}})
	}
	// No hash is stored, so the join that follows raises the epoch even if it subscribes to nothing. That replaces an
	// assignment that a running rebalance had left incomplete.
	d.put(change{kind: epochKey, value: &groupEpoch{number: epoch}},
		change{kind: targetEpochKey, value: &targetEpoch{number: epoch}})
	return nil
}

// maybeDowngrade converts the group back if all its members are classic. Otherwise one stray KIP-848 consumer would
// replace the application's assignor until the group is empty.
func (d *Draft) maybeDowngrade() {
	if n := len(d.g.members); n > 0 && n == d.g.classicMembers && n <= d.env.ClassicMembersMax && !d.env.NoDowngrade {
		d.Downgrade()
	}
}

// Downgrade replaces the group with a classic group; see [Draft.Classic]. The group must have only classic members, or
// none.
//
// The generation is the highest member epoch, so that the members can still commit their offsets before they rejoin.
func (d *Draft) Downgrade() {
	g := d.g
	members := g.inOrder()
	classic := &kmsg.GroupMetadataValue{ProtocolType: ProtocolType, CurrentStateTimestamp: d.env.Now.UnixMilli()}
	settled := g.epoch.number == g.targetEpoch.number
	for _, m := range members {
		if classic.Protocol == nil {
			classic.Protocol = &m.protocols[max(0, slices.IndexFunc(m.protocols, g.isCommon))].Name
		}
		chosen := slices.IndexFunc(m.protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return p.Name == *classic.Protocol })
		classic.Members = append(classic.Members, kmsg.GroupMetadataValueMember{
			MemberID: m.id, InstanceID: nullable(m.instance), ClientID: m.clientID, ClientHost: m.host,
			SessionTimeoutMillis:   int32(m.session.Milliseconds()),
			RebalanceTimeoutMillis: int32(m.rebalanceTimeout.Milliseconds()),
			Subscription:           m.protocols[max(0, chosen)].Metadata,
			Assignment:             classicAssignment(d.env.Image, m, partitionsOf(m.assigned, m.revoking)),
		})
		classic.Generation = max(classic.Generation, m.epoch)
		settled = settled && m.isSettled(g.targetEpoch.number)
	}
	if settled && len(members) > 0 { // a static member has restarted with the classic protocol, and no partition moves
		classic.Leader = &members[0].id
	}
	d.put(g.tombstones()...)
	d.classic = classic
}
