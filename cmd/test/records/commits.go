package records

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Commits judges what is told of a group's committed offsets against what was answered to its members (I23). Members go forward
// only, so that an offset may never be lower than one that was committed, or told, before it was asked for. It is safe for concurrent
// use.
type Commits struct {
	// mu guards the following.
	mu sync.Mutex
	// reached is the highest offset of each partition that somebody was told.
	reached    map[int32]int64
	answered   int
	violations []Violation
}

// NewCommits returns a Commits that knows nothing.
func NewCommits() *Commits { return &Commits{reached: map[int32]int64{}} }

// Answered takes note of a commit that was answered without an error.
func (c *Commits) Answered(partition int32, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answered++
	c.reached[partition] = max(c.reached[partition], offset)
}

// Count is how many commits were answered.
func (c *Commits) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered
}

// Floor is what an answer to a question that is asked from now on must reach.
func (c *Commits) Floor() map[int32]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.reached)
}

// Told judges the answer to a question that was asked when floor was. A partition that it leaves out has no offset.
func (c *Commits) Told(floor, offsets map[int32]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for partition, want := range floor {
		if got, ok := offsets[partition]; !ok {
			c.violations = append(c.violations, Violation{Lost, fmt.Sprintf("partition %d has no committed offset, it had %d", partition, want)})
		} else if got < want {
			c.violations = append(c.violations, Violation{WentBack, fmt.Sprintf("partition %d is committed at %d, it was at %d", partition, got, want)})
		}
	}
	for partition, offset := range offsets {
		c.reached[partition] = max(c.reached[partition], offset)
	}
}

// Violations are those found so far.
func (c *Commits) Violations() []Violation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.violations)
}
