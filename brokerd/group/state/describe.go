package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// classicType is the group type in ListGroups responses. KIP-848 added other types.
const classicType = "classic"

// noGroupVersion is the first DescribeGroups version that returns GROUP_ID_NOT_FOUND (KIP-1043). Earlier versions
// report an unknown group, or a KIP-848 group, as Dead.
const noGroupVersion = 6

// describe handles DescribeGroups for one group.
func (s *Groups) describe(c *machine.Call, req *kmsg.DescribeGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	out := kmsg.NewDescribeGroupsResponseGroup()
	out.Group, out.State, out.Members = req.Groups[0], string(dead), []kmsg.DescribeGroupsResponseGroupMember{}
	if g := s.groups[out.Group]; g != nil && g.consumer == nil {
		g.describe(&out)
	} else if req.Version >= noGroupVersion {
		out.ErrorCode, out.ErrorMessage = kerr.GroupIDNotFound.Code, kmsg.StringPtr(g.notOfType(out.Group, classicType))
	}
	resp.Groups = []kmsg.DescribeGroupsResponseGroup{out}
	s.reply(c, resp)
}

// describe fills in the group's state and members. As in Kafka, only a stable group includes assignments.
func (g *group) describe(out *kmsg.DescribeGroupsResponseGroup) {
	out.State, out.ProtocolType = string(g.phase), g.protocolType
	if g.phase == stable {
		out.Protocol = g.protocol
	}
	for _, m := range g.inOrder() {
		entry := kmsg.NewDescribeGroupsResponseGroupMember()
		entry.MemberID, entry.InstanceID, entry.ClientID, entry.ClientHost = m.id, nullable(m.instance), m.clientID, m.host
		entry.ProtocolMetadata, entry.MemberAssignment = []byte{}, []byte{}
		if g.phase == stable {
			entry.ProtocolMetadata, entry.MemberAssignment = append(entry.ProtocolMetadata,
				m.metadataFor(g.protocol)...), append(entry.MemberAssignment, m.assignment...)
		}
		out.Members = append(out.Members, entry)
	}
}

// list handles ListGroups for this partition. Filters are case-insensitive, as in Kafka.
func (s *Groups) list(c *machine.Call, req *kmsg.ListGroupsRequest) {
	wanted := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, value) })
	}
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	resp.Groups = []kmsg.ListGroupsResponseGroup{}
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		out := kmsg.NewListGroupsResponseGroup()
		out.Group, out.ProtocolType, out.GroupState, out.GroupType = id, g.protocolType, string(g.phase), classicType
		if g.consumer != nil {
			out.ProtocolType, out.GroupState, out.GroupType = consumerType, g.consumer.State(), consumerType
		}
		if wanted(req.StatesFilter, out.GroupState) && wanted(req.TypesFilter, out.GroupType) {
			resp.Groups = append(resp.Groups, out)
		}
	}
	s.reply(c, resp)
}
