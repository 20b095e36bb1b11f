package raftstore

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm/disk"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Where every history begins: a snapshot of the first image, at the first index of the first term.
const (
	genesisIndex = 1
	genesisTerm  = 1
)

// keyCurrentTerm is where hashicorp/raft keeps its term.
var keyCurrentTerm = []byte("CurrentTerm")

// Genesis is the content of a new store's first snapshot.
type Genesis struct {
	// Voters form Raft's first configuration.
	Voters []transport.PeerID
	// WriteImage writes the first image in snapshot format.
	WriteImage func(io.Writer) error
}

func (g Genesis) configuration() raft.Configuration {
	var c raft.Configuration
	for _, peer := range g.Voters {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: peer.ServerID(), Address: peer.ServerAddress()})
	}
	return c
}

// Create makes the raft store that the plan says, from nothing: whatever an interrupted attempt left in the
// directory is removed first. It must not be called once meta says that the node is formatted.
func Create(dir string, pin Pin, first Genesis, logger hclog.Logger) error {
	raftDir := filepath.Join(dir, DirName)
	if err := os.RemoveAll(raftDir); err != nil {
		return fmt.Errorf("clear %s: %w", raftDir, err)
	}
	if err := os.MkdirAll(raftDir, 0o700); err != nil {
		return fmt.Errorf("make %s: %w", raftDir, err)
	}
	if err := makeStore(raftDir, pin, logger); err != nil {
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

// makeStore makes an empty store that carries its pin and Raft's first term.
func makeStore(raftDir string, pin Pin, logger hclog.Logger) (err error) {
	store, err := openEngine(pin.Kind, raftDir, true, logger)
	if err != nil {
		return err
	}
	defer func() {
		if closing := store.Close(); err == nil && closing != nil {
			err = fmt.Errorf("close the new raft store: %w", closing)
		}
	}()
	if err := pin.write(store); err != nil {
		return fmt.Errorf("write the pin of the new raft store: %w", err)
	}
	if err := store.SetUint64(keyCurrentTerm, genesisTerm); err != nil {
		return fmt.Errorf("write the first term: %w", err)
	}
	return nil
}

// writeGenesisSnapshot writes the snapshot of the plan's first image, which names the voters.
func writeGenesisSnapshot(dir string, first Genesis, logger hclog.Logger) error {
	snapshots, err := OpenSnapshots(dir, logger)
	if err != nil {
		return err
	}
	_, encoder := raft.NewInmemTransport("") // only its encoding of peers is asked
	sink, err := snapshots.Create(raft.SnapshotVersionMax, genesisIndex, genesisTerm, first.configuration(), genesisIndex, encoder)
	if err != nil {
		return fmt.Errorf("create the first snapshot: %w", err)
	}
	if err := first.WriteImage(sink); err != nil {
		sink.Cancel() //nolint:errcheck // the fault that matters is returned
		return fmt.Errorf("write the first snapshot: %w", err)
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("complete the first snapshot: %w", err)
	}
	return nil
}
