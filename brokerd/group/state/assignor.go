package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// candidates counts how many members offer each protocol.
func (g *group) candidates() map[string]int {
	offered := map[string]int{}
	for _, m := range g.members {
		for _, p := range m.protocols {
			offered[p.Name]++
		}
	}
	return offered
}

// supportsProtocols reports whether a joining client has a protocol in common with all current members.
func (g *group) supportsProtocols(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if len(g.members) == 0 {
		return protocolType != "" && len(protocols) > 0
	}
	offered := g.candidates()
	return protocolType == g.protocolType && slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		return offered[p.Name] == len(g.members)
	})
}

// selectProtocol picks the group's protocol by vote. Each member votes for its first protocol that all members support.
// The oldest member's preference breaks a tie.
func (g *group) selectProtocol() string {
	offered, votes, best := g.candidates(), map[string]int{}, ""
	members := g.inOrder()
	for _, m := range members {
		if i := slices.IndexFunc(m.protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return offered[p.Name] == len(members) }); i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	for _, m := range members {
		for _, p := range m.protocols {
			if votes[p.Name] > votes[best] {
				best = p.Name
			}
		}
	}
	return best
}
