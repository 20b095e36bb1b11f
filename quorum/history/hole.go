package history

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

// Hole is a part of a lineage of which the history has what is before and what is behind, and nothing between.
type Hole struct {
	// From is the metadata offset of the first entry that is missing, Next the one at which the history goes on.
	From, Next int64
	Lineage    fsm.LineageID
}

// String names it.
func (h Hole) String() string {
	return fmt.Sprintf("metadata offsets %d to %d of lineage %s", h.From, h.Next-1, h.Lineage)
}

// Holes lists the holes, oldest first. A lineage that follows another leaves none: between them there is nothing.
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
