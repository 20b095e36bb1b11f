package quorum

import "github.com/skiffmq/skiff/quorum/membership"

// addMembership adds the metrics of the quorum's members. Only the active controller tracks their health.
func (g *gauges) addMembership() {
	add := func(name, help string, read func(membership.State) float64) {
		g.add(name, help+" 0 except on the active controller.", func(n *Node, s Status) float64 {
			if !s.Active {
				return 0
			}
			return memberValue(n, func(m *member) float64 { return read(m.voters.state()) })
		})
	}
	add("skiff_quorum_change_in_progress", "1 while a quorum node is being added, replaced or removed.",
		func(s membership.State) float64 { return boolValue(!s.Done()) })
	add("skiff_quorum_failure_tolerance", "Healthy voters that can fail before the quorum stops.",
		func(s membership.State) float64 { return float64(max(s.Margin(), 0)) })
	add("skiff_quorum_healthy_voters", "Voters that respond and keep up with the Raft log.",
		func(s membership.State) float64 { return float64(s.HealthyVoters()) })
	add("skiff_quorum_learners", "Members that receive the Raft log, but do not vote yet.",
		func(s membership.State) float64 { return float64(s.Learners()) })
	add("skiff_quorum_voters", "Voters in the committed Raft configuration.",
		func(s membership.State) float64 { return float64(s.Voters()) })
}
