package state

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// progressOffsetsMax is the number of offsets after which a [ProgressResult] accepts no more groups. Copying them
// delays heartbeats by less than a millisecond.
const progressOffsetsMax = 4096

// Progress is the request for a copy of the committed offsets of many groups. Its response is a [ProgressResult].
type Progress struct {
	kmsg.ListGroupsRequest // empty; it only provides the methods of a request
	// Groups is nil in the first request, and then the Rest of the previous result.
	Groups []string
}

// ProgressResult is the response to [Progress].
type ProgressResult struct {
	kmsg.ListGroupsResponse // only ErrorCode is used
	Copied                  []GroupProgress
	// Rest lists the groups that did not fit.
	Rest []string
}

// GroupProgress holds the committed offsets of a group, in no particular order. It has no pending offsets.
type GroupProgress struct {
	Group   string
	Members int
	Offsets []Committed
}

// Committed is an [Offset] with its partition.
type Committed struct {
	Partition
	TopicID             [16]byte
	Offset, CommittedMs int64
}

func (s *Groups) progress(c *machine.Call, req *Progress) {
	result := &ProgressResult{Rest: req.Groups}
	if req.Groups == nil {
		result.Rest = slices.Collect(maps.Keys(s.groups))
	}
	for n := 0; n < progressOffsetsMax && len(result.Rest) > 0; result.Rest = result.Rest[1:] {
		if g := s.groups[result.Rest[0]]; g != nil && len(g.offsets) > 0 {
			result.Copied, n = append(result.Copied, g.progress()), n+len(g.offsets)
		}
	}
	s.reply(c, result)
}

func (g *group) progress() GroupProgress {
	out := GroupProgress{Group: g.id, Members: len(g.members), Offsets: make([]Committed, 0, len(g.offsets))}
	if g.consumer != nil {
		out.Members = g.consumer.NumMembers()
	}
	for p, o := range g.offsets {
		out.Offsets = append(out.Offsets,
			Committed{Partition: p, TopicID: o.TopicID, Offset: o.Offset, CommittedMs: o.CommittedMs})
	}
	return out
}
