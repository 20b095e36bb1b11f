package raftstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/transport"
)

// StartState is the position from which Raft will start.
type StartState struct {
	// Snapshot is the newest readable snapshot.
	Snapshot raft.SnapshotMeta
	// LastIndex is the index of the last entry, or of the snapshot.
	LastIndex uint64
}

// Preflight checks that the log and the snapshots have no gap, and measures the log. Call it before starting Raft,
// which panics on a missing entry. A gap is an *exit.Error, because a restart cannot repair it.
func (s *Store) Preflight(snapshots *Snapshots, self transport.PeerID, logger hclog.Logger) (StartState, error) {
	return preflight(s, snapshots, &s.size, self, logger)
}

func preflight(logs raft.LogStore, snapshots raft.SnapshotStore, size *logSize, self transport.PeerID, logger hclog.Logger) (StartState, error) {
	first, last, err := LogBounds(logs)
	if err != nil {
		return StartState{}, err
	}
	base, newest, err := newestReadable(snapshots, logger)
	if err != nil {
		return StartState{}, cannotStart(self, "%w", err)
	}
	if base.Term == SeedTerm && last > 0 {
		return StartState{}, cannotStart(self, "the snapshot that this node received when it joined is missing or unreadable")
	}
	if base.Index != newest && last < newest {
		return StartState{}, cannotStart(self,
			"raft entries [%d,%d] are missing: the newest snapshot is unreadable and the log does not have them", last+1, newest)
	}
	if last > base.Index {
		if first > base.Index+1 {
			return StartState{}, cannotStart(self,
				"raft entries [%d,%d] are missing between the last snapshot and the start of the log", base.Index+1, first-1)
		}
		if err := checkLog(logs, base.Index+1, last, self); err != nil {
			return StartState{}, err
		}
	}
	if err := measureLog(logs, size, first, last); err != nil {
		return StartState{}, err
	}
	return StartState{Snapshot: *base, LastIndex: max(last, base.Index)}, nil
}

func cannotStart(self transport.PeerID, format string, args ...any) *exit.Error {
	return exit.Unusable(transport.LostDisk(self.NodeID), format, args...)
}

// LogBounds returns the first and last index of the log. Both are 0 if it is empty.
func LogBounds(logs raft.LogStore) (first, last uint64, err error) {
	if first, err = logs.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("read the first index of the log: %w", err)
	}
	if last, err = logs.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("read the last index of the log: %w", err)
	}
	return first, last, nil
}

// newestReadable returns the newest readable snapshot, and the index of the newest snapshot whether readable or not.
func newestReadable(snapshots raft.SnapshotStore, logger hclog.Logger) (*raft.SnapshotMeta, uint64, error) {
	metas, err := snapshots.List()
	if err != nil {
		return nil, 0, fmt.Errorf("list the snapshots: %w", err)
	}
	if len(metas) == 0 {
		return nil, 0, errors.New("no snapshot found; an initialised node always has at least one")
	}
	var faults []error
	for _, m := range metas {
		err := verifySnapshot(snapshots, m.ID)
		if err == nil {
			return m, metas[0].Index, nil
		}
		logger.Error("snapshot is unreadable", "snapshot", m.ID, "error", err)
		faults = append(faults, fmt.Errorf("snapshot %s: %w", m.ID, err))
	}
	return nil, 0, errors.Join(faults...)
}

func verifySnapshot(snapshots raft.SnapshotStore, id string) error {
	_, r, err := snapshots.Open(id)
	if err != nil {
		return err
	}
	defer r.Close()
	verifier := fsm.NewSnapshotVerifier()
	if _, err := io.Copy(verifier, r); err != nil {
		return err
	}
	return verifier.Close()
}

// checkLog reads every entry that Raft will read.
func checkLog(logs raft.LogStore, first, last uint64, self transport.PeerID) error {
	for index := first; index <= last; index++ {
		var entry raft.Log
		switch err := logs.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound):
			return cannotStart(self, "raft entry [%d] is missing from the log, which covers %d to %d", index, first, last)
		case err != nil:
			return cannotStart(self, "read log entry %d: %w", index, err)
		case entry.Index != index:
			return cannotStart(self, "log entry %d contains the wrong index %d", index, entry.Index)
		}
	}
	return nil
}

// measureLog adds the entries after the log's last gap to size. Installing a snapshot can leave older entries before a
// gap. They are ignored, because the next compaction deletes them.
func measureLog(logs raft.LogStore, size *logSize, first, last uint64) error {
	if last == 0 {
		return nil
	}
	start, err := runStart(logs, first, last)
	if err != nil {
		return err
	}
	var entry raft.Log
	for index := start; index <= last; index++ {
		if err := logs.GetLog(index, &entry); err != nil {
			return fmt.Errorf("read log entry %d: %w", index, err)
		}
		size.append([]*raft.Log{&entry})
	}
	return nil
}

// runStart returns the first index after the log's last gap.
func runStart(logs raft.LogStore, first, last uint64) (uint64, error) {
	var entry raft.Log
	for index := last; index > first; index-- {
		switch err := logs.GetLog(index-1, &entry); {
		case errors.Is(err, raft.ErrLogNotFound):
			return index, nil
		case err != nil:
			return 0, fmt.Errorf("read log entry %d: %w", index-1, err)
		}
	}
	return first, nil
}

// Diverged reports whether the log's entry at a snapshot's index has a different term. Raft would keep such a log and
// never match its leader again (hashicorp/raft#697).
func Diverged(logs raft.LogStore, index, term uint64) (bool, error) {
	var entry raft.Log
	err := logs.GetLog(index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read log entry %d: %w", index, err)
	}
	return entry.Term != term, nil
}
