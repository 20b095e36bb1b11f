package mirror

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// groupBytes and offsetBytes estimate the memory of a group and of an offset, here and in the coordinator.
	groupBytes, offsetBytes = 2 << 10, 256
	// seenFor is how long a group is remembered after its last round. By default its copies have expired then.
	seenFor = 7 * 24 * time.Hour
	// bothSidesFor is how long a commit on the source stays a problem.
	bothSidesFor = 5 * time.Minute
)

// seenGroups remembers the source's offsets, to notice when they change. It is not stored, so another coordinator
// copies an offset again that was deleted here. The goroutine of the groupCopier owns it.
type seenGroups struct {
	groups map[string]*seenGroup
	bytes  int
}

type seenGroup struct {
	at      time.Time
	offsets map[fsm.PartitionID]seenOffset
	// conflict is the last commit on the source for a partition that has one here.
	conflict problem
}

type seenOffset struct {
	// source is the source's offset in the last request whose result was not state.HeldNone, and atMs its time.
	source, atMs int64
	// bytes is the largest memory so far.
	bytes int
	// commits counts the rounds in a row that have found a commit here, up to 2.
	commits int8
}

// trim forgets old groups and deleted topics, and counts the memory of the rest.
func (s *seenGroups) trim(img *fsm.Image, now time.Time) {
	s.bytes = 0
	for id, g := range s.groups {
		if now.Sub(g.at) > seenFor {
			delete(s.groups, id)
			continue
		}
		s.bytes += groupBytes + len(id)
		for partition, o := range g.offsets {
			if _, exists := img.Topic(partition.Topic); exists {
				s.bytes += o.bytes
			} else {
				delete(g.offsets, partition)
			}
		}
	}
}

// admit sets SeenMs in the offsets.
// It drops those that need more memory once bytesMax is reached, and then reports false.
func (s *seenGroups) admit(req *state.Copy, bytesMax int, now time.Time) bool {
	g, offered := s.groups[req.Group], req.Offsets
	if req.Offsets = offered[:0]; g == nil && (s.bytes >= bytesMax || len(offered) == 0) {
		return len(offered) == 0
	} else if g == nil {
		g = &seenGroup{offsets: map[fsm.PartitionID]seenOffset{}}
		s.groups[req.Group], s.bytes = g, s.bytes+groupBytes+len(req.Group)
	}
	g.at = now
	for _, o := range offered {
		seen := g.offsets[idOf(o)]
		growth := max(offsetBytes+len(o.Metadata)-seen.bytes, 0)
		if growth > 0 && s.bytes >= bytesMax {
			continue
		} else if seen.source == o.Offset.Offset {
			o.SeenMs = seen.atMs
		}
		s.bytes, seen.bytes = s.bytes+growth, seen.bytes+growth
		g.offsets[idOf(o)], req.Offsets = seen, append(req.Offsets, o)
	}
	return len(req.Offsets) == len(offered)
}

// stored notes the result of an admitted request.
//
// A conflict needs a commit here in the two rounds before. Only then was the source's previous offset read after that
// commit. Otherwise the last commit of a group that has moved in order would look like one.
func (s *seenGroups) stored(req *state.Copy, held []state.Held, now time.Time) {
	g := s.groups[req.Group]
	for i, o := range req.Offsets {
		seen := g.offsets[idOf(o)]
		if held[i] == state.HeldCommit && seen.commits == 2 && seen.source != o.Offset.Offset {
			g.conflict = problem{cause: causeBothSides, group: req.Group, since: now, detail: fmt.Sprintf(
				"the source's offset for %s-%d went from %d to %d, and does not replace the one that was committed here",
				o.Topic, o.Number, seen.source, o.Offset.Offset)}
		}
		if seen.commits = min(seen.commits+1, 2); held[i] != state.HeldCommit {
			seen.commits = 0
		}
		if held[i] != state.HeldNone {
			seen.source, seen.atMs = o.Offset.Offset, now.UnixMilli()
		}
		g.offsets[idOf(o)] = seen
	}
}

// onBothSides returns the recent conflicts.
func (s *seenGroups) onBothSides(coordinates func(string) bool, now time.Time) (problems []problem) {
	for id, g := range s.groups {
		if now.Sub(g.conflict.since) < bothSidesFor && len(problems) < groupProblemsMax && coordinates(id) {
			problems = append(problems, g.conflict)
		}
	}
	return problems
}
