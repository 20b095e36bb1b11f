package raftstore

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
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
		n, err := fmt.Sscanf(s.name, "%d-%d-%d", &s.term, &s.index, &s.ms)
		if err == nil && n == 3 && fmt.Sprintf("%d-%d-%d", s.term, s.index, s.ms) == s.name {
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
			LastIndex: s.index, LastTerm: s.term, Image: img, Committed: img,
			Trouble: faults, snapshotPath: filepath.Join(dir, s.name),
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

// Summary describes the disk for a recovery. dir is the directory from which d was read. applied is an image that the
// node had applied before d was read, or nil. It can prove more of the log to be committed.
//
// The members have no addresses, because Raft's configuration holds none.
func (d *DiskState) Summary(dir string, applied *fsm.Image) (*quorumv1.DiskSummary, error) {
	committed := d.Committed
	if applied != nil && applied.NextOffset() > committed.NextOffset() && applied.NextOffset() <= d.Image.NextOffset() {
		committed = applied
	}
	s := &quorumv1.DiskSummary{
		ClusterId: d.Image.ClusterID(), Lineage: d.Image.Lineage().ID.Proto(),
		Committed: &quorumv1.Position{ControllerEpoch: committed.ControllerEpoch(), NextMetadataOffset: committed.NextOffset()},
		Tail:      batchesAfter(d.tail, committed), LastTerm: d.SnapshotTerm, LastIndex: d.SnapshotIndex, Faulty: d.diverged,
	}
	configuration, err := snapshotConfiguration(d.snapshotPath)
	if err != nil {
		return nil, err
	}
	// The log is read again, because d ends at an entry that cannot be applied. Such entries still count in elections.
	err = ReadLog(dir, d.SnapshotIndex+1, func(e LogEntry) error {
		s.LastTerm, s.LastIndex = e.Term, e.Index
		if e.Kind != raft.LogConfiguration.String() {
			return nil
		}
		configuration = raft.Configuration{}
		return codec.NewDecoderBytes(e.Data, &codec.MsgpackHandle{}).Decode(&configuration) // raft.DecodeConfiguration panics
	})
	if trouble := errors.Join(d.Trouble, err); trouble != nil {
		s.Trouble = trouble.Error()
	}
	for _, server := range configuration.Servers {
		peer, err := transport.ParsePeerID(string(server.ID))
		if err != nil {
			return nil, fmt.Errorf("read the raft configuration: %w", err)
		}
		s.Members = append(s.Members,
			&quorumv1.DiskMember{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Voter: server.Suffrage == raft.Voter})
	}
	return s, nil
}

func snapshotConfiguration(snapshotPath string) (raft.Configuration, error) {
	var meta raft.SnapshotMeta
	data, err := os.ReadFile(filepath.Join(snapshotPath, "meta.json"))
	if err == nil {
		err = json.Unmarshal(data, &meta)
	}
	if err != nil {
		return raft.Configuration{}, fmt.Errorf("read the raft configuration in %s: %w", snapshotPath, err)
	}
	return meta.Configuration, nil
}

// appendBatches describes the batches of an applied entry.
func appendBatches(tail []*quorumv1.TailBatch, envelope *metadatav1.Envelope, applied fsm.Result) []*quorumv1.TailBatch {
	offset := applied.FirstOffset
	for _, b := range envelope.GetBatches() {
		end := &quorumv1.Position{ControllerEpoch: applied.ControllerEpoch, NextMetadataOffset: offset + int64(len(b.GetRecords()))}
		tail = append(tail, &quorumv1.TailBatch{MetadataOffset: offset, End: end, TimeMs: b.GetTimeMs(), Cause: b.GetCause(), Reason: b.GetReason()})
		offset = end.GetNextMetadataOffset()
	}
	return tail
}

// batchesAfter returns the batches that img does not contain.
func batchesAfter(tail []*quorumv1.TailBatch, img *fsm.Image) []*quorumv1.TailBatch {
	if i := slices.IndexFunc(tail, func(b *quorumv1.TailBatch) bool { return b.GetMetadataOffset() >= img.NextOffset() }); i >= 0 {
		return tail[i:]
	}
	return nil
}

// ReadImageAt returns the image in the data directory dir that has the given next metadata offset. That offset must be
// the end of the newest snapshot or of a later entry. ReadImageAt takes no lock.
func ReadImageAt(dir string, next int64) (*fsm.Image, error) {
	d, err := readNewestSnapshot(filepath.Join(dir, DirName, "snapshots"))
	if err != nil {
		return nil, err
	}
	r := &diskReader{DiskState: d, next: d.SnapshotIndex + 1}
	err = ReadLog(dir, r.next, func(e LogEntry) error {
		if r.Image.NextOffset() >= next {
			return nil
		}
		return r.entry(e)
	})
	if got := r.Image.NextOffset(); got != next {
		return nil, errors.Join(fmt.Errorf("no entry in %s ends at metadata offset %d; the nearest ends at %d",
			dir, next-1, got-1), err)
	}
	return r.Image, nil
}

// ErrNoRaftLog is returned by ReadLog if the directory has no Raft store.
var ErrNoRaftLog = errors.New("no raft log")

// LogEntry is a Raft log entry, for tools that do not import Raft.
type LogEntry struct {
	Index, Term uint64
	// Kind is Raft's entry type: LogCommand, LogNoop, LogBarrier or LogConfiguration.
	Kind string
	// AppendedAt is the leader's time when it appended the entry.
	AppendedAt time.Time
	// Data is an encoded envelope if Kind is LogCommand.
	Data []byte
}

// ReadLog calls each for the entries with index >= from, in order. It includes uncommitted entries and skips gaps.
//
// It takes no lock and writes nothing, so the node may be running. Concurrent appends and deletions may or may not be
// seen.
func ReadLog(dir string, from uint64, each func(LogEntry) error) error {
	raftDir := filepath.Join(dir, DirName)
	decode := func(entry *raft.Log) error {
		return each(LogEntry{Index: entry.Index, Term: entry.Term, Kind: entry.Type.String(), AppendedAt: entry.AppendedAt, Data: entry.Data})
	}
	if path := filepath.Join(raftDir, boltFileName); exists(path) {
		return readBoltLog(path, from, decode)
	}
	return fmt.Errorf("%w in %s: %s does not exist", ErrNoRaftLog, dir, filepath.Join(raftDir, boltFileName))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// boltLogs is the bucket in which raft-boltdb keeps the log, by index (8 bytes, big endian).
const boltLogs = "logs"

func readBoltLog(path string, from uint64, each func(*raft.Log) error) error {
	file, err := openBoltReader(path)
	if err != nil {
		return fmt.Errorf("open raft store: %w", err)
	}
	err = file.Each(boltLogs, binary.BigEndian.AppendUint64(nil, from), func(key, value []byte) error {
		entry, err := decodeBoltLog(key, value)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return each(entry)
	})
	return errors.Join(err, file.Close())
}

// decodeBoltLog decodes an entry in raft-boltdb's format.
func decodeBoltLog(key, value []byte) (*raft.Log, error) {
	if len(key) != 8 {
		return nil, fmt.Errorf("raft log key has %d bytes, want 8", len(key))
	}
	index := binary.BigEndian.Uint64(key)
	var entry raft.Log
	if err := codec.NewDecoderBytes(value, &codec.MsgpackHandle{}).Decode(&entry); err != nil {
		return nil, fmt.Errorf("raft log at index %d: %w", index, err)
	}
	if entry.Index != index {
		return nil, fmt.Errorf("raft log at index %d: entry contains the wrong index %d", index, entry.Index)
	}
	return &entry, nil
}
