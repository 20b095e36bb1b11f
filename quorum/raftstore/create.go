package raftstore

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/quorum/transport"
)

// A new store has an empty log and one snapshot at this index and term.
const (
	genesisIndex = 1
	genesisTerm  = 1
)

// SeedTerm is the term of a joining node's first snapshot; see [Genesis.Seed].
const SeedTerm = 0

// keyCurrentTerm is where hashicorp/raft keeps its term.
var keyCurrentTerm = []byte("CurrentTerm")

// Genesis is the content of a new store's first snapshot.
type Genesis struct {
	// Voters form Raft's first configuration.
	Voters []transport.PeerID
	// WriteImage writes the first image in snapshot format.
	WriteImage func(io.Writer) error
	// Seed marks the image as a placeholder, for a node that joins a running quorum. Its snapshot gets term 0, which no
	// leader's log has. So the leader's appends do not match, and it sends its own snapshot first. With term 1, Raft
	// would apply the log of a restored quorum to the empty image.
	Seed bool
}

func (g Genesis) term() uint64 {
	if g.Seed {
		return SeedTerm
	}
	return genesisTerm
}

func (g Genesis) configuration() raft.Configuration {
	var c raft.Configuration
	for _, peer := range g.Voters {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: peer.ServerID(), Address: peer.ServerAddress()})
	}
	return c
}

// Create writes a new store into the data directory dir. It first deletes any existing store, so that an interrupted
// init can be repeated. Never call it while the store that the meta file names is in dir.
func Create(dir string, pin Pin, first Genesis, logger hclog.Logger) error {
	raftDir := filepath.Join(dir, DirName)
	if err := os.RemoveAll(raftDir); err != nil {
		return fmt.Errorf("clear %s: %w", raftDir, err)
	}
	if err := os.MkdirAll(raftDir, 0o700); err != nil {
		return fmt.Errorf("make %s: %w", raftDir, err)
	}
	if err := makeStore(raftDir, pin); err != nil {
		return err
	}
	if err := writeGenesisSnapshot(dir, first, logger); err != nil {
		return err
	}
	for _, d := range []string{raftDir, dir} {
		if err := disk.SyncDir(d); err != nil {
			return err
		}
	}
	return nil
}

// makeStore creates an empty log and writes the pin and the first term.
func makeStore(raftDir string, pin Pin) (err error) {
	store, err := openEngine(raftDir, true)
	if err != nil {
		return err
	}
	defer func() {
		if closing := store.Close(); err == nil && closing != nil {
			err = fmt.Errorf("close the new raft store: %w", closing)
		}
	}()
	if err := pin.write(store); err != nil {
		return fmt.Errorf("write the id of the new raft store: %w", err)
	}
	if err := store.SetUint64(keyCurrentTerm, genesisTerm); err != nil {
		return fmt.Errorf("write the first term: %w", err)
	}
	return nil
}

func writeGenesisSnapshot(dir string, first Genesis, logger hclog.Logger) error {
	snapshots, err := OpenSnapshots(dir, logger)
	if err != nil {
		return err
	}
	_, encoder := raft.NewInmemTransport("") // Create uses the transport only to encode peer addresses
	sink, err := snapshots.Create(raft.SnapshotVersionMax, genesisIndex,
		first.term(), first.configuration(), genesisIndex, encoder)
	if err != nil {
		return fmt.Errorf("create the first snapshot: %w", err)
	}
	if err := first.WriteImage(sink); err != nil {
		sink.Cancel() //nolint:errcheck // the write error is the one to report
		return fmt.Errorf("write the first snapshot: %w", err)
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("complete the first snapshot: %w", err)
	}
	return nil
}
