package quorum

import (
	"time"

	"github.com/skiffmq/skiff/quorum/controller"
)

// storeLevelRetry is the delay after a failed write of the level, for example on a full disk.
const storeLevelRetry = 10 * time.Second

// storeLevel copies the cluster's level of skiff.version into the meta file whenever it rises. An older build then
// refuses the directory before it opens the Raft store.
//
// The state machine cannot do this, because it must not wait for the disk. A crash in between is harmless: an older
// build freezes at the first record that it cannot read (I3), and this build repeats the write.
func (m *member) storeLevel() {
	for {
		level := m.machine.image.Load().Level()
		err := m.node.exclusively(m.local.ctx, func() error { return m.node.identity.RaiseLevel(level) })
		var retry <-chan time.Time
		if err != nil && m.local.ctx.Err() == nil {
			m.local.logger.Warn("failed to store the feature level", "feature_level", level, "error", err)
			retry = time.After(storeLevelRetry)
		}
		select {
		case <-m.featuresChanged:
		case <-retry:
		case <-m.local.ctx.Done():
			return
		}
	}
}

// voterStates returns the voters that must support a new feature level.
func (r *raftNode) voterStates() []controller.Voter {
	var list []controller.Voter
	for _, p := range r.voters() {
		list = append(list, controller.Voter{ID: p.NodeID, Directory: p.Directory})
	}
	return list
}
