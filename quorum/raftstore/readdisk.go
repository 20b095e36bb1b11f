package raftstore

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// EntriesInFlight is how many proposed entries the active controller may have outstanding. ReadDisk relies on it to
// work out which entries are committed. Lowering it would make ReadDisk wrong for existing logs.
const EntriesInFlight = 1

// DiskState is the metadata on the disk of a stopped quorum node.
type DiskState struct {
	// SnapshotIndex, SnapshotTerm and SnapshotOffset are the position of the newest readable snapshot.
	SnapshotIndex, SnapshotTerm uint64
	SnapshotOffset              int64
	// LastIndex and LastTerm identify the last entry read.
	LastIndex, LastTerm uint64
	// Image is the snapshot with all later entries applied, committed or not.
	Image *fsm.Image
	// Committed includes only entries that are known to be committed. The later ones may exist on this disk alone.
	Committed *fsm.Image
	// Unknown is the number of entries that are in Image but not in Committed.
	Unknown int
	// Trouble is set if part of the data was unreadable.
	Trouble error

	snapshotPath string
	// tail describes the batches that are in Image but not in Committed.
	tail []*quorumv1.TailBatch
	// diverged is true if an entry's digest did not match the image (I1).
	diverged bool
}

// ReadDisk reads the metadata from a stopped node's data directory without modifying it. It returns disk.ErrLocked
// if the node is running. The node cannot start during the read.
func ReadDisk(dir string) (*DiskState, error) {
	lock, err := disk.LockShared(filepath.Join(dir, disk.LockFile))
	if err == nil {
		defer func() { _ = disk.Unlock(lock) }() // a failed unlock still closes the file
	} else if !errors.Is(err, fs.ErrNotExist) { // a copied directory may have no lock file
		return nil, err
	}
	d, err := ReadOwnDisk(dir)
	if err == nil && d.SnapshotTerm == SeedTerm {
		return nil, fmt.Errorf("%s has no metadata: the node was still joining the quorum; use another node's directory", dir)
	}
	return d, err
}

// ReadOwnDisk is ReadDisk for a caller that already holds the directory's lock.
func ReadOwnDisk(dir string) (*DiskState, error) {
	d, err := readNewestSnapshot(filepath.Join(dir, DirName, "snapshots"))
	if err != nil {
		return nil, err
	}
	if d.SnapshotTerm == SeedTerm { // the log continues the leader's snapshot, not this one
		return d, nil
	}
	r := &diskReader{DiskState: d, next: d.SnapshotIndex + 1}
	d.Trouble = errors.Join(d.Trouble, ReadLog(dir, r.next, r.entry))
	return d, nil
}

// snapshotDir is the directory of one of Raft's snapshots: <term>-<index>-<milliseconds>.
type snapshotDir struct {
	name        string
	term, index uint64
	ms          int64
}

// readNewestSnapshot loads the newest readable snapshot. It avoids raft.FileSnapshotStore, which writes a test file
// when it is opened.
func readNewestSnapshot(dir string) (*DiskState, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	var list []snapshotDir
	for _, e := range entries {
		s := snapshotDir{name: e.Name()}
		if n, err := fmt.Sscanf(s.name, "%d-%d-%d", &s.term, &s.index, &s.ms); err == nil && n == 3 && fmt.Sprintf("%d-%d-%d", s.term, s.index, s.ms) == s.name {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b snapshotDir) int {
		return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index), cmp.Compare(a.ms, b.ms))
	})
	var faults error
	for _, s := range slices.Backward(list) {
		img, err := readSnapshotFile(filepath.Join(dir, s.name, "state.bin"))
		if err != nil {
			faults = errors.Join(faults, err)
			continue
		}
		return &DiskState{
			SnapshotIndex: s.index, SnapshotTerm: s.term, SnapshotOffset: img.AppliedOffset(),
			LastIndex: s.index, LastTerm: s.term, Image: img, Committed: img, Trouble: faults, snapshotPath: filepath.Join(dir, s.name),
		}, nil
	}
	if faults == nil {
		return nil, fmt.Errorf("no snapshot found in %s; an initialised node always has at least one", dir)
	}
	return nil, faults
}

func readSnapshotFile(path string) (*fsm.Image, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	img, err := fsm.ReadSnapshot(bufio.NewReaderSize(f, 1<<20))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return img, nil
}

// diskReader applies a log and infers the commit index, which Raft does not store.
//
// A controller has at most EntriesInFlight entries outstanding. With a limit of 1, it proposes entry 8 only after entry
// 7 is committed, so finding 8 on disk proves that 7 is committed. A new claim proves nothing about earlier entries,
// because a new leader proposes it without waiting for them.
type diskReader struct {
	*DiskState
	next uint64
	// latest holds the images after the last EntriesInFlight entries of the current claim, oldest first.
	latest []*fsm.Image
}

// entry processes the next log entry.
func (r *diskReader) entry(e LogEntry) error {
	if e.Index != r.next {
		return fmt.Errorf("raft entries [%d,%d] are missing; the log continues at %d", r.next, e.Index-1, e.Index)
	}
	r.next++
	if e.Kind == "LogCommand" {
		if err := r.fold(e); err != nil {
			return fmt.Errorf("entry %d of term %d: %w", e.Index, e.Term, err)
		}
	}
	r.LastIndex, r.LastTerm = e.Index, e.Term
	return nil
}

func (r *diskReader) fold(e LogEntry) error {
	envelope, err := fsm.DecodeEnvelope(e.Data)
	if err != nil {
		return err
	}
	claim := r.Image.ClaimOffset()
	result := fsm.Apply(r.Image, fsm.Entry{Envelope: envelope, ControllerEpoch: r.Image.EpochBase() + int64(e.Term)})
	switch result.Outcome {
	case fsm.Broken:
		return fmt.Errorf("cannot be applied: %w", result.Err)
	case fsm.Dropped:
		return nil
	case fsm.Applied:
	}
	r.Image = result.Image
	r.Unknown++
	r.tail, r.diverged = appendBatches(r.tail, envelope, result), r.diverged || result.Alarm != nil
	if r.Image.ClaimOffset() != claim {
		r.latest = r.latest[:0]
	}
	r.latest = append(r.latest, r.Image)
	if len(r.latest) > EntriesInFlight {
		r.Committed = r.latest[len(r.latest)-1-EntriesInFlight]
		r.Unknown, r.tail = EntriesInFlight, batchesAfter(r.tail, r.Committed)
		r.latest = slices.Delete(r.latest, 0, len(r.latest)-EntriesInFlight)
	}
	return nil
}
