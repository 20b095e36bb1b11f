package torture

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/leveltest"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/test/records"
)

// Unreadable: a build of the cluster's level could not decode a log entry or a snapshot, or the check was incomplete.
const Unreadable records.Kind = "unreadable"

// LevelCounts counts what was written at one level of skiff.version.
type LevelCounts struct {
	// Entries counts each Raft entry once. Snapshots counts the files of all nodes.
	Entries   Decoded `json:"entries"`
	Snapshots Decoded `json:"snapshots"`
}

// Decoded counts entries or snapshots.
type Decoded struct {
	// Total includes Newer, which counts those that the previous level's schema rejects.
	Total int `json:"total"`
	Newer int `json:"newer"`
}

// schemaChecker decodes metadata with the schema of the level at which it was written. That is the saved schema for
// previousLevel, and package fsm for the newest level. Both refuse unknown fields at any depth.
type schemaChecker struct {
	// entries is the input of checkLog, in any order and with duplicates.
	entries    []raftstore.LogEntry
	checked    map[string]bool // paths of snapshots
	counts     map[int32]*LevelCounts
	violations []records.Violation
}

func newSchemaChecker() *schemaChecker {
	return &schemaChecker{checked: map[string]bool{}, counts: map[int32]*LevelCounts{previousLevel: {}, fsm.NewestLevel: {}}}
}

// checkSnapshots checks the files that have appeared since the last call. level is the cluster's.
func (s *schemaChecker) checkSnapshots(dir fs.FS, pattern string, level int32) error {
	paths, err := fs.Glob(dir, pattern)
	if len(paths) == 0 {
		return cmp.Or(err, fs.ErrNotExist)
	}
	for _, path := range paths {
		data, err := fs.ReadFile(dir, path)
		if s.checked[path] || errors.Is(err, fs.ErrNotExist) { // a running node deletes old snapshots
			continue
		} else if err != nil {
			return err
		}
		s.checked[path] = true
		img, err := fsm.ReadSnapshot(bytes.NewReader(data))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		written := min(level, img.Level()) // a lagging node may not have seen the new level yet
		s.count(&s.counts[written].Snapshots, path, written, leveltest.CheckSnapshot(data, previousLevel))
	}
	return nil
}

// checkLog checks the entries of all quorum nodes together, because a node that has received a snapshot lacks some.
func (s *schemaChecker) checkLog() {
	order := func(a, b raftstore.LogEntry) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Term, b.Term))
	}
	slices.SortFunc(s.entries, order)
	level, last := previousLevel, uint64(1) // index 1 is the first snapshot
	for _, e := range slices.CompactFunc(s.entries, func(a, b raftstore.LogEntry) bool { return order(a, b) == 0 }) {
		if e.Index > last+1 {
			s.fail("the Raft log", fmt.Errorf("no node has the entries %d to %d", last+1, e.Index-1))
		}
		if last = e.Index; e.Kind == "LogCommand" {
			level = s.checkEntry(e, level)
		}
	}
}

// checkEntry returns the level of the next entry. The entry that raises the level must itself fit the old one.
func (s *schemaChecker) checkEntry(e raftstore.LogEntry, level int32) int32 {
	name := fmt.Sprintf("entry %d of term %d", e.Index, e.Term)
	envelope, err := fsm.DecodeEnvelope(e.Data)
	if err != nil {
		s.fail(name, err)
		return level
	}
	s.count(&s.counts[level].Entries, name, level, leveltest.Check(envelope, previousLevel))
	for _, batch := range envelope.GetBatches() {
		for _, record := range batch.GetRecords() {
			if f := record.GetFeatureLevel(); f.GetName() == fsm.FeatureVersion {
				level = f.GetLevel()
			}
		}
	}
	return level
}

// count records one entry or snapshot. rejected is the result of the previous level's schema.
func (s *schemaChecker) count(d *Decoded, name string, level int32, rejected error) {
	d.Total++
	if rejected != nil {
		d.Newer++
	}
	if level == previousLevel {
		s.fail(name, rejected)
	}
}

// checkCoverage reports a run in which the checks could not have failed. The previous level's schema must have read
// entries and snapshots of its own level, and must have rejected some of the newest.
func (s *schemaChecker) checkCoverage() {
	previous, newest := s.counts[previousLevel], s.counts[fsm.NewestLevel]
	if min(previous.Entries.Total, previous.Snapshots.Total, newest.Entries.Newer, newest.Snapshots.Newer) == 0 {
		s.fail("the run does not test the levels", fmt.Errorf("it wrote %+v, and then %+v", *previous, *newest))
	}
}

// fail records a violation unless err is nil.
func (s *schemaChecker) fail(what string, err error) {
	if err != nil {
		s.violations = append(s.violations, records.Violation{Kind: Unreadable, Detail: fmt.Sprintf("%s: %v", what, err)})
	}
}
