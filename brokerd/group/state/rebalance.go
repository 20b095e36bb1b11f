package state

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// waitingInterval is well above a heartbeat interval and the default group.initial.rebalance.delay.ms, 3 s each.
const waitingInterval = 10 * time.Second

// Wait says what the join phase of a classic group waits for. DescribeGroups does not show that.
type Wait struct {
	Group string
	// Member, Instance and Host identify the oldest member that has not joined. They are empty during the initial delay.
	Member, Instance, Host string
	// Left is the time until the phase ends at the latest.
	Left time.Duration
}

// reportWait calls Waiting, and schedules the next call.
func (s *Groups) reportWait(g *group) {
	w := Wait{Group: g.id, Left: g.joinBy.Sub(s.now)}
	members := g.inOrder()
	if i := slices.IndexFunc(members, func(m *member) bool { return m.joining == nil }); i >= 0 {
		w.Member, w.Instance, w.Host = members[i].id, members[i].instance, members[i].host
	}
	if w.Member != "" || g.initial { // otherwise it waits for a new member's second JoinGroup
		s.Waiting(w)
	}
	g.reportAt = s.now.Add(waitingInterval)
}

// rebalance moves the group to PreparingRebalance, unless it is there already (Kafka's prepareRebalance).
func (s *Groups) rebalance(g *group) {
	if g.phase == preparingRebalance {
		return
	}
	s.refuseSyncs(g, kerr.RebalanceInProgress)
	for _, m := range g.members {
		m.unsynced = false
	}
	g.syncBy = time.Time{}
	g.initial, g.newcomer = g.phase == empty, false
	g.enter(preparingRebalance, s.now)
	timeout := g.rebalanceTimeout()
	if g.initial {
		delay := max(0, s.limits.InitialRebalanceDelay)
		g.joinLeft = max(0, timeout-delay)
		timeout = delay
	}
	g.joinBy = s.now.Add(timeout)
	s.arm(g, g.joinBy)
	if s.Waiting != nil {
		g.reportAt = s.now.Add(waitingInterval)
		s.arm(g, g.reportAt)
	}
}

// completeIfAllJoined ends the join phase early if all members have joined. An initial rebalance waits for its full
// delay unless the group is empty, because more members may be about to start.
func (s *Groups) completeIfAllJoined(g *group) {
	if g.phase == preparingRebalance && g.allJoined() && (!g.initial || len(g.members) == 0) {
		s.completeJoin(g)
	}
}

// joinTimedOut ends the join phase, or extends an initial rebalance during which new members arrived.
func (s *Groups) joinTimedOut(g *group) {
	if g.initial && g.newcomer && g.joinLeft > 0 {
		more := min(max(0, s.limits.InitialRebalanceDelay), g.joinLeft)
		g.joinLeft -= more
		g.newcomer = false
		g.joinBy = s.now.Add(more)
		return
	}
	s.completeJoin(g)
}

// completeJoin starts the next generation (Kafka's completeClassicGroupJoin). It removes dynamic members that did not
// rejoin. Static members stay, because they may be restarting.
func (s *Groups) completeJoin(g *group) {
	for _, m := range g.inOrder() {
		if m.joining == nil && m.instance == "" {
			g.remove(m)
		}
	}
	members := g.inOrder()
	if !g.leaderJoined(members) && len(members) > 0 {
		// No member can lead: wait for a rejoin or session expiry.
		g.joinBy = s.now.Add(max(g.rebalanceTimeout(), joinRecheckMin))
		s.arm(g, g.joinBy)
		return
	}
	g.generation++
	g.joinBy, g.initial = time.Time{}, false
	if len(members) == 0 {
		g.protocol = ""
		g.enter(empty, s.now)
		if g.recorded || g.writes > 0 { // otherwise the log has no members to clear
			// on failure, the next coordinator expires them again
			s.write(g, []machine.Record{g.record(s.now, nil)}, func(*kerr.Error) {})
		}
		s.dropIfUnused(g)
		return
	}
	g.protocol = g.selectProtocol()
	g.enter(completingRebalance, s.now)
	g.syncBy = s.now.Add(g.rebalanceTimeout())
	s.arm(g, g.syncBy)
	for _, m := range members {
		m.fresh, m.unsynced = false, true
		if c := m.joining; c != nil {
			m.joining = nil
			s.reply(c, g.joinResponse(m, c.Request.(*kmsg.JoinGroupRequest)))
		}
		s.touch(g, m)
	}
}

// leaderJoined replaces a leader that has not rejoined with the oldest member that has. It returns false if no member
// has rejoined.
func (g *group) leaderJoined(members []*member) bool {
	if leader, ok := g.members[g.leader]; ok && leader.joining != nil {
		return true
	}
	i := slices.IndexFunc(members, func(m *member) bool { return m.joining != nil })
	if i >= 0 {
		g.leader = members[i].id
	}
	return i >= 0
}
