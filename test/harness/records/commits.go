package records

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Commits checks fetched offsets against acknowledged commits (I23). Members only move forward. So a fetched offset
// must not be lower than one that was committed or fetched before the request. Commits is safe for concurrent use.
type Commits struct {
	// mu guards the following.
	mu sync.Mutex
	// reached is the highest committed or fetched offset of each partition.
	reached    map[int32]int64
	answered   int
	violations []Violation
}

// NewCommits returns an empty Commits.
func NewCommits() *Commits { return &Commits{reached: map[int32]int64{}} }

// Answered records a successful commit.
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

// Floor returns the lowest offsets that a request sent from now on may return.
func (c *Commits) Floor() map[int32]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.reached)
}

// Fetched checks fetched offsets against the Floor from before the request. A missing partition counts as having no
// offset.
func (c *Commits) Fetched(floor, offsets map[int32]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for partition, want := range floor {
		if got, ok := offsets[partition]; !ok {
			c.violations = append(c.violations,
				Violation{Lost, fmt.Sprintf("partition %d has no committed offset, it had %d", partition, want)})
		} else if got < want {
			c.violations = append(c.violations,
				Violation{WentBack, fmt.Sprintf("partition %d is committed at %d, it was at %d", partition, got, want)})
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
