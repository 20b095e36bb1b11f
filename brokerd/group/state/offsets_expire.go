package state

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// expireOffsets deletes expired offsets, and empty groups that have no offsets left (KIP-211).
func (s *Groups) expireOffsets() {
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		var old []Partition
		for _, p := range sorted(maps.Keys(g.offsets)) {
			if !g.changing(p) && s.expired(g, p) {
				old = append(old, p)
			}
		}
		over := g.isEmpty() && len(old) == len(g.offsets) && len(g.undecided)+g.writes == 0
		if len(old) > 0 || over && (g.recorded || g.consumer != nil) {
			s.writeTombstones(g, old, over, func(*kerr.Error) {}) // the next check retries a failure
		}
	}
}

// expired reports whether an offset has exceeded its retention. For an empty group, retention counts from when the last
// member left. For standalone consumers and unsubscribed topics, it counts from the commit.
func (s *Groups) expired(g *group, p Partition) bool {
	o := g.offsets[p]
	since := o.CommittedMs
	switch {
	case g.consumer != nil && g.isEmpty():
		since = max(since, g.consumer.EmptySince().UnixMilli())
	case g.consumer == nil && g.protocolType == "":
	case g.isEmpty():
		since = max(since, g.since.UnixMilli())
	default:
		if subscribed, known := g.subscribes(p.Topic); subscribed || !known {
			return false
		}
	}
	if o.ExpiresMs >= 0 {
		return s.now.UnixMilli() >= o.ExpiresMs
	}
	return s.now.UnixMilli()-since >= s.limits.OffsetRetention.Milliseconds()
}
