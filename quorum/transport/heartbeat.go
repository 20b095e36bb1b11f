package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// blockedCheckInterval is how often a waiting heartbeat checks whether Raft is blocked on the disk.
const blockedCheckInterval = 50 * time.Millisecond

// BlockedOnDisk returns the current term and reports whether the node is a follower that is waiting for a disk write.
// It must be safe for concurrent use.
type BlockedOnDisk func() (term uint64, held bool)

// SetBlockedOnDisk enables heartbeat responses while Raft is blocked on the disk.
func (n *Network) SetBlockedOnDisk(held BlockedOnDisk) { n.blocked.Store(&held) }

// heartbeat passes a heartbeat to Raft's main goroutine. If that goroutine is blocked on the disk, heartbeat responds
// in its place; otherwise a slow follower disk would cost the leader its lease
// (docs/internals/design/raft.md#slow-disks). This is safe, because the response only confirms the current term and
// changes no Raft state.
func (n *Network) heartbeat(rpc raft.RPC) {
	if n.refuseJump(rpc) {
		return
	}
	n.leaders.observe(rpc.Command)
	ticker := time.NewTicker(blockedCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case n.inbound <- rpc:
			return
		case <-ticker.C:
			if n.respondIfBlocked(rpc) {
				return
			}
		case <-n.closed:
			rpc.Respond(nil, raft.ErrTransportShutdown)
			return
		}
	}
}

// respondIfBlocked accepts a heartbeat of the current term if Raft is blocked, and reports whether it did.
func (n *Network) respondIfBlocked(rpc raft.RPC) bool {
	held, beat := n.blocked.Load(), rpc.Command.(*raft.AppendEntriesRequest)
	if held == nil {
		return false
	}
	term, is := (*held)()
	if !is || term != beat.Term {
		return false
	}
	name := []byte(n.self.String())
	header := raft.RPCHeader{ProtocolVersion: protocolVersion, ID: name, Addr: name}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: term, Success: true}, nil)
	return true
}
