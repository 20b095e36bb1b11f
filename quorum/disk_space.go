package quorum

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	spaceCheckInterval = time.Second
	// DefaultFreeBytesLow is the free space below which a node should not lead.
	DefaultFreeBytesLow = 64 << 20
	// lowSpaceDivisor caps the threshold at 1/16 of the disk, for small disks.
	lowSpaceDivisor = 16
	// reserveBytesMax is enough log space for thousands of deletions. The reserve is at most half the threshold.
	reserveBytesMax = 8 << 20
	// reserveFile is the name of the reserve file in the data directory.
	reserveFile = "ballast"
)

// diskSpace keeps the quorum usable when disks fill up.
//
// A node exits when a write fails, and the voters' disks tend to fill at the same rate. So a leader with a nearly full
// disk transfers leadership to a voter that has space. If there is no such voter, it deletes its reserve file and
// rejects requests that would grow the metadata.
type diskSpace struct {
	*local
	raft      *raftNode
	peers     *peers
	transfers *transfers
	// low is true while the disk is nearly full.
	low atomic.Bool
	// deletesOnly is true while this node leads with a nearly full disk.
	deletesOnly atomic.Bool
	// unknown is true if the last check failed. Owned by run.
	unknown bool
}

// lowThreshold returns the free bytes below which a disk of this size is nearly full.
func lowThreshold(configured, total int64) int64 { return min(configured, total/lowSpaceDivisor) }

// isLow reports whether the disk is nearly full. To avoid flapping, the state clears only at twice the threshold.
func isLow(was bool, free, low int64) bool { return free < low || was && free < 2*low }

// run checks the free space until the member stops.
func (d *diskSpace) run() {
	if d.cfg.FreeBytesLow <= 0 {
		return
	}
	for {
		d.check()
		if !sleep.For(d.ctx, spaceCheckInterval) {
			return
		}
	}
}

func (d *diskSpace) check() {
	free, total, err := d.cfg.space(d.cfg.DataDir)
	if err != nil {
		if !d.unknown {
			d.logger.Error("could not check free disk space", "error", err)
		}
		d.unknown = true
		return
	}
	d.unknown = false
	low := lowThreshold(d.cfg.FreeBytesLow, total)
	is := isLow(d.low.Load(), free, low)
	if d.low.Swap(is) != is {
		event := "disk space is low"
		if !is {
			event = "disk space is no longer low"
		}
		d.logger.Warn(event, "free_bytes", free, "threshold_bytes", low, "dir", d.cfg.DataDir)
	}
	switch {
	case !is:
		d.deletesOnly.Store(false)
		d.ensureReserve(min(reserveBytesMax, low/2))
	case d.raft.State() == raft.Leader:
		d.relieveLeader()
	default:
		d.deletesOnly.Store(false)
	}
}

// relieveLeader transfers leadership to a voter with free space, or else deletes the reserve file.
func (d *diskSpace) relieveLeader() {
	to, ok := d.voterWithSpace()
	if ok {
		if err := d.transfers.transfer(&to); err != nil {
			d.logger.Warn("disk is nearly full; leadership transfer failed", "node", to.NodeID, "error", err)
			return
		}
		d.logger.Info("disk is nearly full; transferred leadership", "node", to.NodeID)
		return
	}
	if d.deletesOnly.Swap(true) {
		return
	}
	d.logger.Error("disk is nearly full and no other voter can take over; accepting only deletions",
		"dir", d.cfg.DataDir, "fix", "free disk space on the quorum nodes, or delete topics")
	if err := disk.RemoveIfExists(d.reservePath()); err != nil {
		d.logger.Error("could not delete the reserve file", "error", err)
	}
}

// refusal returns the error message for requests that would grow the metadata, or "" if they are accepted.
func (d *diskSpace) refusal() string {
	if !d.deletesOnly.Load() {
		return ""
	}
	return fmt.Sprintf("the disk of quorum node %d is nearly full and no other node can take over, so only deletions are accepted; free disk space, or delete topics and run `skiff broker purge`", d.self.NodeID)
}

func (d *diskSpace) reservePath() string { return filepath.Join(d.cfg.DataDir, reserveFile) }

// ensureReserve creates the reserve file if it is missing. The next check retries after a failure.
func (d *diskSpace) ensureReserve(size int64) {
	if info, err := os.Stat(d.reservePath()); err == nil && info.Size() > 0 {
		return
	}
	if err := writeReserve(d.reservePath(), size); err != nil {
		d.logger.Debug("could not write the reserve file", "error", err)
	}
}

// writeReserve writes real zeros, because a sparse file would reserve no space.
func writeReserve(path string, size int64) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	piece := make([]byte, 1<<20)
	for size > 0 {
		n, err := f.Write(piece[:min(size, int64(len(piece)))])
		if err != nil {
			return err
		}
		size -= int64(n)
	}
	return nil
}

// voterWithSpace returns the most up-to-date other voter that is ready and has free space.
func (d *diskSpace) voterWithSpace() (best transport.PeerID, ok bool) {
	var bestIndex uint64
	for _, peer := range d.raft.voters() {
		if peer == d.self {
			continue
		}
		found, err := d.peers.find(d.ctx, peer)
		if s := found.status; err != nil || s.GetDiskLow() || !s.GetReady() {
			continue
		}
		if index := found.status.GetLastLogIndex(); !ok || index > bestIndex {
			best, bestIndex, ok = peer, index, true
		}
	}
	return best, ok
}
