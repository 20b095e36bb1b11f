package fsm

import "fmt"

// NewerSnapshotError is returned for a snapshot that only a newer build can read. Callers must not treat such a
// snapshot as damaged.
type NewerSnapshotError struct {
	// What is "snapshot version", "snapshot format" or [FeatureVersion].
	What string
	// Needs is the snapshot's value, and Knows is the highest value that this build supports.
	Needs, Knows int64
}

// Error returns for example "it needs snapshot format >= 2 and this build reads up to 1; nothing was touched".
func (e *NewerSnapshotError) Error() string {
	return fmt.Sprintf("it needs %s >= %d and this build reads up to %d; nothing was touched", e.What, e.Needs, e.Knows)
}
