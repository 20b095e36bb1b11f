package quorum

import (
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// raftNode is this node's instance of hashicorp/raft, with its store and its transport.
//
// openMember sets the store, the transport and Raft before the first goroutine of the member starts.
type raftNode struct {
	*local
	*raft.Raft
	machine *stateMachine
	store   *raftstore.Store
	entries raft.LogStore // store with a cache of the newest entries; shared with Raft
	layer   *transport.Layer
	network *transport.Network

	// committed is Raft's committed configuration, and voters.reconcile changes it.
	committed *committedConfiguration
	// serving is true while Raft accepts messages. Until then, handshakes report lastIndex.
	serving   atomic.Bool
	lastIndex uint64
}

func (r *raftNode) openStore(pin raftstore.Pin) (err error) {
	r.store, err = raftstore.Open(raftstore.Options{
		DataDir: r.cfg.DataDir, Pin: pin, Wrap: r.cfg.disk,
		OnFailure: func(err error) { r.fail(diskFailed(err)) },
	})
	return err
}

// start calls raft.NewRaft on a separate goroutine. NewRaft writes the term, and Store.SetUint64 ends the calling
// goroutine if that fails.
func (r *raftNode) start(snapshots raft.SnapshotStore) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		config := r.cfg.raftConfig(r.self, libraryLogger(r.logger.Named("raft")))
		r.Raft, err = raft.NewRaft(config, r.machine, r.entries, r.store, snapshots, r.network)
	}()
	<-done
	if failed := r.store.Err(); failed != nil {
		return diskFailed(failed)
	}
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	return nil
}

// diskFailed returns the exit error for a failed write.
func diskFailed(err error) *exit.Error {
	return exit.Broken("free disk space or repair the disk, then restart the node", "%w", err)
}

// handshake returns this node's side of the transport handshake, and whether Raft is running.
func (r *raftNode) handshake() (transport.Handshake, bool) {
	s := transport.Handshake{ClusterID: r.plan.ClusterID, Lineage: r.plan.LineageID(), LastIndex: r.lastIndex}
	if img := r.machine.image.Load(); img != nil {
		lineage := img.Lineage()
		s.Lineage, s.Ancestors, s.Claimed = lineage.ID, lineage.Ancestors, img.ClaimOffset() >= 0
	}
	if !r.serving.Load() {
		return s, false
	}
	s.LastIndex = r.LastIndex()
	return s, true
}
