package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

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
