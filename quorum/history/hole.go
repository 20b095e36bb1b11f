package history

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

// Hole is a range of metadata offsets that is missing between two segments of the same lineage.
type Hole struct {
	// The missing range is [From, Next).
	From, Next int64
	Lineage    fsm.LineageID
}

// String describes the missing range.
func (h Hole) String() string {
	return fmt.Sprintf("metadata offsets %d to %d of lineage %s", h.From, h.Next-1, h.Lineage)
}

// Holes returns the holes, oldest first. The jump in offsets at a restore is not a hole, because those entries never
// existed.
func (l *Log) Holes() []Hole {
	var holes []Hole
	segments := l.copySegments()
	for i := 1; i < len(segments); i++ {
		before, after := segments[i-1], segments[i]
		if before.Lineage == after.Lineage && before.Next < after.First {
			holes = append(holes, Hole{From: before.Next, Next: after.First, Lineage: before.Lineage})
		}
	}
	return holes
}
