package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// hear prints a response and updates the client's state from it.
func (w *world) hear(client string, resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		w.hearJoined(client, r)
	case *kmsg.SyncGroupResponse:
		w.say("%s: synced%s", client, either(r.ErrorCode, " "+assignmentText(r.MemberAssignment)))
	case *kmsg.ConsumerGroupHeartbeatResponse:
		w.hearBeat(client, r)
	case *kmsg.ConsumerGroupDescribeResponse:
		w.hearMembers(r.Groups[0])
	case *kmsg.HeartbeatResponse:
		w.say("%s: heard%s", client, either(r.ErrorCode, ""))
	case *kmsg.LeaveGroupResponse:
		for _, m := range r.Members {
			w.say("%s: left %q%s", client, w.name(m.MemberID), either(m.ErrorCode, ""))
		}
	case *kmsg.OffsetCommitResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				w.say("%s: committed %s/%d%s", client, t.Topic, p.Partition, either(p.ErrorCode, ""))
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				w.say("%s: %s/%d%s", client, t.Topic, p.Partition, either(p.ErrorCode, " is pending"))
			}
		}
	case *MarkerResult:
		if r.Refusal != nil {
			w.say("marker %s", r.Refusal.Message)
		}
	case nil:
		w.say("%s: disconnected", client)
	case *CopyResult:
		w.hearCopied(r)
	case *kmsg.OffsetFetchResponse:
		w.hearOffsets(r.Groups[0])
	case *kmsg.DescribeGroupsResponse:
		w.hearDescribed(r.Groups[0])
	case *kmsg.ListGroupsResponse:
		for _, g := range r.Groups {
			w.say("%s %s %q %s", g.Group, g.GroupState, g.ProtocolType, g.GroupType)
		}
	case *kmsg.DeleteGroupsResponse:
		w.say("%s deleted%s", r.Groups[0].Group, either(r.Groups[0].ErrorCode, ""))
	case *kmsg.OffsetDeleteResponse:
		w.say("offsets deleted%s", either(r.ErrorCode, ""))
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				w.say("  %s/%d%s", t.Topic, p.Partition, either(p.ErrorCode, ""))
			}
		}
	default:
		w.t.Fatalf("%T is not told", r)
	}
}

func (w *world) hearCopied(r *CopyResult) {
	var held []string
	for _, h := range r.Held {
		held = append(held, []string{"none", "copy", "commit", "deleted"}[h])
	}
	w.say("mirror:%s", either(r.ErrorCode, fmt.Sprintf(" held=%v metadata_dropped=%t", held, r.MetadataDropped)))
}

func (w *world) hearOffsets(g kmsg.OffsetFetchResponseGroup) {
	if code := g.ErrorCode; code != 0 {
		w.say("offsets%s", either(code, ""))
	}
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			w.say("%s/%d at %d%s", t.Topic, p.Partition, p.Offset, either(p.ErrorCode, ""))
		}
	}
}

func (w *world) hearJoined(client string, r *kmsg.JoinGroupResponse) {
	switch r.ErrorCode {
	case 0:
	case kerr.MemberIDRequired.Code:
		w.last[client] = r.MemberID
		w.say("%s: joined MEMBER_ID_REQUIRED as %s", client, w.name(r.MemberID))
		return
	default:
		w.say("%s: joined%s", client, either(r.ErrorCode, ""))
		if r.ErrorCode == kerr.UnknownMemberID.Code {
			delete(w.last, client) // as every client does
		}
		return
	}
	w.last[client], w.generations[client] = r.MemberID, r.Generation
	line := fmt.Sprintf("%s: joined as %s generation=%d protocol=%s leader=%s",
		client, w.name(r.MemberID), r.Generation, *r.Protocol, w.name(r.LeaderID))
	if r.SkipAssignment {
		line += " skip"
	}
	var members []string
	for _, m := range r.Members {
		members = append(members, w.name(m.MemberID))
	}
	if len(members) > 0 {
		line += " members=" + strings.Join(members, ",")
	}
	w.say("%s", line)
}

func (w *world) hearDescribed(g kmsg.DescribeGroupsResponseGroup) {
	w.say("%s %s protocol=%q%s", g.Group, g.State, g.Protocol, either(g.ErrorCode, ""))
	for _, m := range g.Members {
		line := fmt.Sprintf("  %s %s", w.name(m.MemberID), assignmentText(m.MemberAssignment))
		if m.InstanceID != nil {
			line += " instance=" + *m.InstanceID
		}
		w.say("%s", line)
	}
}

// either returns the name of the error code, or the given text on success.
func either(code int16, good string) string {
	var err *kerr.Error
	if !errors.As(kerr.ErrorForCode(code), &err) {
		return good
	}
	return " " + err.Message
}

// recordText formats a record for the script output.
func (w *world) recordText(r machine.Record) string {
	e, err := decode(r)
	switch {
	case err != nil:
		w.t.Fatalf("decode: %v", err)
		return ""
	case e.isGroup && e.value == nil:
		return "group " + e.group + " ended"
	case e.isGroup:
		line := fmt.Sprintf("group %s generation=%d protocol=%q", e.group, e.value.Generation, text(e.value.Protocol))
		for _, m := range e.value.Members {
			line += fmt.Sprintf(" %s=%s", w.name(m.MemberID), assignmentText(m.Assignment))
		}
		return line
	case e.offset == nil:
		return fmt.Sprintf("%s %s/%d ended", e.group, e.partition.Topic, e.partition.Number)
	case e.offset.copied:
		return fmt.Sprintf("%s %s/%d copied at %d epoch=%d metadata=%q", e.group, e.partition.Topic, e.partition.Number,
			e.offset.Offset, e.offset.LeaderEpoch, e.offset.Metadata)
	default:
		return fmt.Sprintf("%s %s/%d at %d", e.group, e.partition.Topic, e.partition.Number, e.offset.Offset)
	}
}

// check verifies the invariants of all groups.
func (s *Groups) check(t tester) {
	s.checkBudget(t)
	for id, g := range s.groups {
		if g.id != id {
			t.Errorf("group %s is called %s", id, g.id)
		}
		if _, ok := g.members[g.leader]; ok == (g.leader == "") || len(g.members) > 0 && !ok {
			t.Errorf("group %s with %d members has leader %q", id, len(g.members), g.leader)
		}
		if g.phase == empty && len(g.members) > 0 ||
			(g.phase == stable || g.phase == completingRebalance) && len(g.members) == 0 {
			t.Errorf("group %s is %s with %d members", id, g.phase, len(g.members))
		}
		for instance, member := range g.static {
			if m, ok := g.members[member]; !ok || m.instance != instance {
				t.Errorf("group %s: instance %s maps to %s, which is not its member", id, instance, member)
			}
		}
		for _, m := range g.members {
			if m.joining != nil && m.syncing != nil || m.joining != nil && g.phase != preparingRebalance && g.phase != stable ||
				m.syncing != nil && g.phase != completingRebalance {
				t.Errorf("group %s is %s and member %s waits: to join %t, to sync %t",
					id, g.phase, m.id, m.joining != nil, m.syncing != nil)
			}
		}
		if at, due := g.nextDeadline(); due && !g.deciding && (g.At().IsZero() || g.At().After(at)) {
			t.Errorf("group %s is checked at %s but has a deadline at %s", id, g.At(), at)
		}
		if !g.deciding && len(g.decided)+len(g.waiting) > 0 {
			t.Errorf("group %s holds calls but has no write in flight", id)
		}
		if g.consumer != nil && (len(g.members) > 0 || g.recorded) {
			t.Errorf("group %s has both types", id)
		}
		if g.isUnused() {
			t.Errorf("group %s is unused but was not dropped", id)
		}
	}
}

// ledger is a Budget without a limit.
type ledger map[Owner]int

func (ledger) Allows(Owner, int) bool { return true }

func (l ledger) Add(o Owner, bytes int) {
	if l[o] += bytes; l[o] == 0 {
		delete(l, o)
	}
}

// of returns the usage of a host.
func (l ledger) of(host string) (sum int) {
	for o, bytes := range l {
		if o.Host == host {
			sum += bytes
		}
	}
	return sum
}

// checkBudget compares the budget with a recount of all classic groups. world.checkReload checks the KIP-848 groups.
func (s *Groups) checkBudget(t tester) {
	rest := s.consumerUsage(t)
	for _, g := range s.groups {
		if g.consumer != nil {
			return
		}
	}
	if len(rest) > 0 {
		t.Errorf("the budget has %v more than the groups use", rest)
	}
}

// consumerUsage returns the budget without the classic members, the pending offsets and the held calls.
func (s *Groups) consumerUsage(t tester) ledger {
	rest := maps.Clone(s.budget.(ledger))
	for id, bytes := range s.checkTransactions(t) {
		rest.Add(Owner{Group: id, Host: transactionsHost}, -bytes)
	}
	for _, g := range s.groups {
		for host, bytes := range g.usage() {
			rest.Add(g.owner(host), -bytes)
		}
		for _, c := range slices.Concat(g.decided, g.waiting) {
			rest.Add(g.owner(c.Host), -c.bytes)
		}
	}
	return rest
}
