package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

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
		s.Members = append(s.Members, &quorumv1.DiskMember{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Voter: server.Suffrage == raft.Voter})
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
		return nil, errors.Join(fmt.Errorf("no entry in %s ends at metadata offset %d; the nearest ends at %d", dir, next-1, got-1), err)
	}
	return r.Image, nil
}
