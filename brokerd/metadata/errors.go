package metadata

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

var (
	// ErrUnsupportedVersion is returned by Open when a file was written by a newer build.
	ErrUnsupportedVersion = errors.New("file version is not supported by this build")
	// ErrBehind is returned for a snapshot that is older than the broker's metadata. The caller should try another
	// quorum node.
	ErrBehind = errors.New("the quorum node has older metadata than this broker")
	// ErrClosed is returned by Await after the follower stopped.
	ErrClosed = errors.New("the metadata follower has stopped")
)

// ForeignLineageError means that the quorum's lineage does not descend from the broker's. It is fatal.
type ForeignLineageError struct {
	// Ours is the lineage of the broker's metadata log, Theirs the quorum's.
	Ours, Theirs fsm.LineageID
	// Dir is where the broker's metadata log is.
	Dir string
}

// Error implements error.
func (e *ForeignLineageError) Error() string {
	return fmt.Sprintf("the quorum's lineage %s does not continue this broker's %s (%s)", e.Theirs, e.Ours, e.Dir)
}

// ClusterError means that the quorum belongs to a different cluster. It is fatal.
type ClusterError struct {
	// Ours is the cluster id that the broker is pinned to, Theirs the quorum's.
	Ours, Theirs string
}

// Error implements error.
func (e *ClusterError) Error() string {
	return fmt.Sprintf("the quorum's cluster id is %s, this broker belongs to %s", e.Theirs, e.Ours)
}
