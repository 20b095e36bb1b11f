package quorum

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/quorum/transport"
)

// A leader that cannot write any more ends its process, and the next one may have no more room than it. So a leader whose
// disk is nearly full hands over before that, to a voter that has room. If nobody has, it goes on, and takes only what
// makes room: for that every node keeps a file of ballast that it can throw out.
const (
	// spaceCheckInterval is the pause between two looks at the disk.
	spaceCheckInterval = time.Second
	// DefaultFreeBytesLow is the free space below which a node should not lead.
	DefaultFreeBytesLow = 64 << 20
	// lowSpaceDivisor bounds that on a small disk: a part of all of it.
	lowSpaceDivisor = 16
	// reserveBytesMax is the size of the ballast: the log of many thousand deletions. It is at most half of what is low.
	reserveBytesMax = 8 << 20
	// reserveFile lies in the node's directory.
	reserveFile = "ballast"
)

// diskSpace is what is known of the disk under a node.
type diskSpace struct {
	m *member
	// low: the node should not lead. It ends when twice as much is free as where it began.
	low atomic.Bool
	// scarce: the node leads all the same, because no voter has more.
	deletesOnly atomic.Bool
	// unknown: the last look failed. Owned by watchRoom.
	unknown bool
}

// space is the free and the whole size of the file system that holds dir.
func space(dir string) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("ask for the space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), nil //nolint:gosec,unconvert // types differ between systems
}

// lowThreshold is how many free bytes are too few on a disk of that size.
func lowThreshold(configured, total int64) int64 { return min(configured, total/lowSpaceDivisor) }

// isLow tells whether a disk counts as nearly full, given whether it did.
func isLow(was bool, free, low int64) bool { return free < low || was && free < 2*low }

// run looks at the disk until the member stops.
func (d *diskSpace) run() {
	if d.m.cfg.FreeBytesLow <= 0 {
		return
	}
	for {
		d.check()
		if !d.m.sleep(spaceCheckInterval) {
			return
		}
	}
}

func (d *diskSpace) check() {
	free, total, err := d.m.cfg.space(d.m.cfg.DataDir)
	if err != nil {
		if !d.unknown {
			d.m.logger.Error("the free space is not known", "error", err)
		}
		d.unknown = true
		return
	}
	d.unknown = false
	low := lowThreshold(d.m.cfg.FreeBytesLow, total)
	is := isLow(d.low.Load(), free, low)
	if d.low.Swap(is) != is {
		d.m.logger.Warn("the free space under the node's data has changed", "low", is, "free_bytes", free, "low_below", low, "directory", d.m.cfg.DataDir)
	}
	switch {
	case !is:
		d.deletesOnly.Store(false)
		d.ensureReserve(min(reserveBytesMax, low/2))
	case d.m.raft.State() == raft.Leader:
		d.relieveLeader()
	default:
		d.deletesOnly.Store(false)
	}
}

// relieveLeader hands over to a voter that has room, or throws the ballast out.
func (d *diskSpace) relieveLeader() {
	to, ok := d.voterWithSpace()
	if ok {
		if err := d.m.transfer(&to); err != nil {
			d.m.logger.Warn("the disk is nearly full, and leadership was not handed over", "to", to.NodeID, "error", err)
			return
		}
		d.m.logger.Info("the disk is nearly full: leadership was handed over", "to", to.NodeID)
		return
	}
	if d.deletesOnly.Swap(true) {
		return
	}
	d.m.logger.Error("the disk is nearly full and no voter has more room: this node goes on and takes only what makes room",
		"directory", d.m.cfg.DataDir, "fix", "free space on the disks of the quorum, or delete topics")
	if err := os.Remove(d.reservePath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		d.m.logger.Error("the ballast stays", "error", err)
	}
}

// refusal is why this node refuses what takes room, empty if it does not.
func (d *diskSpace) refusal() string {
	if !d.deletesOnly.Load() {
		return ""
	}
	return fmt.Sprintf("the disk of quorum node %d is nearly full, and so are the others: only what makes room is taken; free space, or delete topics and let go of what brokers keep of them: skiff broker purge", d.m.self.NodeID)
}

func (d *diskSpace) reservePath() string { return filepath.Join(d.m.cfg.DataDir, reserveFile) }

// ensureReserve writes the ballast unless it is there. It is worth a try at every look, and no more than that.
func (d *diskSpace) ensureReserve(size int64) {
	if info, err := os.Stat(d.reservePath()); err == nil && info.Size() > 0 {
		return
	}
	if err := writeReserve(d.reservePath(), size); err != nil {
		d.m.logger.Debug("the ballast was not written", "error", err)
	}
}

// writeReserve writes zeros: a hole in a file would be no room.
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

// voterWithSpace is the most caught up of the other voters that have room and serve.
func (d *diskSpace) voterWithSpace() (best transport.PeerID, ok bool) {
	var bestIndex uint64
	for _, peer := range d.m.voters() {
		if peer == d.m.self {
			continue
		}
		found, err := d.m.find(d.m.ctx, peer)
		if s := found.status; err != nil || s.GetDiskLow() || !s.GetReady() {
			continue
		}
		if index := found.status.GetLastLogIndex(); !ok || index > bestIndex {
			best, bestIndex, ok = peer, index, true
		}
	}
	return best, ok
}
