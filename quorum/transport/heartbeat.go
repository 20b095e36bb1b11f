package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// blockedCheckInterval is how long a heartbeat waits for Raft before it is asked whether Raft is held up, and then once more.
const blockedCheckInterval = 50 * time.Millisecond

// BlockedOnDisk tells the term that a node is in, and whether it is a follower whose main goroutine waits for its disk. It is
// called from any goroutine.
type BlockedOnDisk func() (term uint64, held bool)

// SetBlockedOnDisk has heartbeats answered for a Raft that is held up.
func (n *Network) SetBlockedOnDisk(held BlockedOnDisk) { n.blocked.Store(&held) }

// heartbeat hands a heartbeat to Raft, on the goroutine of its connection. When Raft does not take it because the disk
// holds it up, it is answered here: else a disk that is slow, but writes, would cost a leader its lease. That answer says
// no more than that this node lives and has promised nothing to a later leader, and it touches nothing of Raft's.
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

// respondIfBlocked answers a heartbeat of the present term if Raft is held up, and tells whether it did.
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
