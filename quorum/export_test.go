package quorum

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Propose hands an entry to Raft as the active controller does.
func (n *Node) Propose(entry []byte, timeout time.Duration) <-chan active.Answer {
	return n.member.Load().proposer.Propose(entry, timeout)
}

// TakeSnapshot takes a snapshot now.
func (n *Node) TakeSnapshot() error { return n.member.Load().snaps.snapshot() }

// Dropped is how many entries failed the guard on this node.
func (n *Node) Dropped() uint64 { return n.member.Load().machine.dropped.Load() }

// OnDisk simulates a 1 GiB disk with the given free bytes.
func OnDisk(cfg *Config, free *atomic.Int64) {
	cfg.FreeBytesLow = DefaultFreeBytesLow
	cfg.space = func(string) (int64, int64, error) { return free.Load(), 1 << 30, nil }
}

// HandOverTo transfers leadership to another node.
func (n *Node) HandOverTo(other *Node) error {
	self := other.view.Load().self
	return n.member.Load().transfers.transfer(&self)
}

// RaftMembers returns this node and the other members of its latest configuration.
func (n *Node) RaftMembers() []transport.PeerID {
	m := n.member.Load()
	return append(m.raft.otherServers(), m.local.self)
}

// HistoryLog is the node's history on disk.
func (n *Node) HistoryLog() *history.Log { return n.member.Load().history.log() }

// HoleReason returns the node's explanation for a hole in its history.
func (n *Node) HoleReason(h history.Hole) string { return n.member.Load().history.backfill.Reason(h) }

// SmallFeed limits the number of entries in the feed.
func SmallFeed(cfg *Config, entries int) { cfg.feed.MaxEntries = entries }

// NeverFills disables history backfill.
func NeverFills(cfg *Config) { cfg.backfillInterval = never }

// FillsLate makes the copy of the history take much longer than a learner needs to vote.
func FillsLate(cfg *Config) { cfg.backfillInterval = time.Minute }

// TransferUnchecked starts a leadership transfer as if the target had failed right after it was checked.
func (n *Node) TransferUnchecked(nodeID int32) error {
	m := n.member.Load()
	voters := m.raft.voters()
	return m.transfers.transferUnchecked(voters[slices.IndexFunc(voters, func(p transport.PeerID) bool { return p.NodeID == nodeID })])
}

// RaftBarrier commits the entry that precedes a rollback check.
func (n *Node) RaftBarrier() error { return n.member.Load().rollback.raftBarrier() }

// Campaign starts an election without a pre-vote, as the target of a leadership transfer does.
func (n *Node) Campaign() error { return n.member.Load().failover.campaignOnce() }

// StartRemoval appends a configuration without the other node, as the reconciler does once its checks have passed.
func (n *Node) StartRemoval(other *Node) {
	n.member.Load().raft.RemoveServer(other.view.Load().self.ServerID(), 0, 0)
}

// Freeze makes the node behave as if it had failed to apply an entry.
func (n *Node) Freeze() {
	n.member.Load().machine.fault.Store(&fault{frozen: true, err: errors.New("unknown record")})
}
