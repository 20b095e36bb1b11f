package quorum

import (
	"errors"
	"time"

	"github.com/skiffmq/skiff/fsm/disk"
	"github.com/skiffmq/skiff/quorum/exit"
)

// dataDirCheckInterval is the pause between two looks at the data directory.
const dataDirCheckInterval = time.Second

// watchDataDir ends the node when its data directory was deleted, moved or unmounted. The files that the process holds open can still
// be written, so the node would go on voting, and a majority could confirm what is on fewer disks than that.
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
			err = m.store.CheckPlace()
		}
		if !errors.Is(err, disk.ErrGone) {
			continue // a disk that does not answer is for the watchdog of the store
		}
		if m != nil {
			m.layer.Silence()
		}
		n.fail(exit.Broken("mount the volume or bring the directory back, and start the node; if the disk is lost, `skiff quorum status` says what can be done",
			"the data directory %s of quorum node %d is gone: %w", n.cfg.DataDir, n.cfg.NodeID, err))
		return
	}
}
