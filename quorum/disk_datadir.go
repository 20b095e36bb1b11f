package quorum

import (
	"errors"
	"time"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

const dataDirCheckInterval = time.Second

// watchDataDir stops the node if its data directory is deleted, moved or unmounted. Open files would stay writable, so
// the node would keep acknowledging entries that a restart loses.
func (n *Node) watchDataDir(lock disk.PathWatch) {
	ticker := time.NewTicker(dataDirCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-n.stopping:
			return
		}
		m, err := n.member.Load(), lock.Check()
		if err == nil && m != nil {
			err = m.raft.store.CheckPath()
		}
		if m != n.member.Load() {
			continue // a recovery has stopped the member, and may have moved its store
		}
		if !errors.Is(err, disk.ErrGone) {
			continue // the store's watchdog handles a hung disk
		}
		if m != nil {
			m.raft.layer.Silence()
		}
		n.fail(exit.Broken("mount the volume or put the directory back, then start the node; if the disk is lost, run `skiff quorum status` for the next step",
			"the data directory %s of quorum node %d is gone: %w", n.cfg.DataDir, n.cfg.NodeID, err))
		return
	}
}
