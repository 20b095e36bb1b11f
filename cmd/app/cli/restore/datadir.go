package restore

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// diskMetadata is the metadata read from a data directory.
type diskMetadata struct {
	// source describes the directory for the output.
	source string
	// image includes all entries on disk. committed includes only the entries known to be committed.
	image, committed *fsm.Image
	// unknown is the number of entries that may or may not be committed.
	unknown int
	// trouble is the error that stopped reading early, or nil.
	trouble error
	// raft is nil for the directory of a broker.
	raft *raftstore.DiskState
}

// readDirectory reads the metadata in a data directory without modifying it. A quorum node must be stopped; a broker
// may be running.
func readDirectory(dir string) (*diskMetadata, error) {
	if !isDirectory(dir) {
		return nil, exit.Usage("pass the data directory of a quorum node or a broker", "%s is not a directory", dir)
	}
	if isDirectory(filepath.Join(dir, "raft")) {
		return readQuorumDirectory(dir)
	}
	for _, sub := range []string{"metadata", "."} {
		images, err := filepath.Glob(filepath.Join(dir, sub, "*.image"))
		if err != nil || len(images) == 0 {
			continue
		}
		img, trouble, err := metadata.ReadImage(filepath.Join(dir, sub))
		if err != nil {
			return nil, exit.Failed(FixForMetadata(err, "try the data directory of another node"), "%s: %v", dir, err)
		}
		return &diskMetadata{source: "metadata log of the broker in " + dir, image: img, committed: img, trouble: trouble}, nil
	}
	return nil, exit.Failed("pass the data directory of a quorum node or a broker",
		"%s contains neither a Raft store nor a metadata log", dir)
}

// FixForMetadata returns the next step after an error from reading a data directory.
func FixForMetadata(err error, otherwise string) string {
	if errors.Is(err, fsm.ErrDevelopmentBuild) {
		return fsm.DevelopmentBuildFix
	}
	return otherwise
}

func readQuorumDirectory(dir string) (*diskMetadata, error) {
	d, err := raftstore.ReadDisk(dir)
	switch {
	case errors.Is(err, disk.ErrLocked):
		return nil, &exit.Error{
			Code: exit.CodeFailed, Cause: fmt.Sprintf("a running node is using %s: %v", dir, err), Err: err,
			Fix: "save from the live node (skiff snapshot save FILE --from HOST:PORT), or stop it first",
		}
	case err != nil:
		return nil, &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("%s: %v",
			dir, err), Fix: FixForMetadata(err, "try the data directory of another node"), Err: err}
	}
	return &diskMetadata{
		source: fmt.Sprintf("disk of the quorum node in %s, snapshot at index %d, log up to index %d of term %d",
			dir, d.SnapshotIndex, d.LastIndex, d.LastTerm),
		image: d.Image, committed: d.Committed, unknown: d.Unknown, trouble: d.Trouble, raft: d,
	}, nil
}
