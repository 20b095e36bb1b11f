package quorum

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/transport"
)

// hintsMax limits how many log entries are searched for addresses.
const hintsMax = 100_000

// loggedAddress is a member's address from a log entry that may be uncommitted.
type loggedAddress struct {
	index   uint64
	address string
}

// readHints searches the unapplied part of the log for the members' addresses, newest first.
//
// After a restart, the image stays at the last snapshot until there is a leader. If nodes have moved since that
// snapshot, they need the newer addresses to elect one. Using uncommitted entries is safe, because the handshake
// verifies the peer.
func (p *peers) readHints() {
	hints := map[transport.PeerID]loggedAddress{}
	others := p.raft.otherServers()
	missing := func(peer transport.PeerID) bool { return hints[peer].address == "" }
	applied, last := p.machine.index.Load(), p.raft.LastIndex()
	for index := last; index > applied && last-index < hintsMax && slices.ContainsFunc(others, missing) && p.ctx.Err() == nil; index-- {
		var log raft.Log
		if err := p.raft.store.GetLog(index, &log); err != nil {
			break // reached the start of the log
		}
		for peer, address := range addressesIn(&log) {
			if _, newer := hints[peer]; !newer {
				hints[peer] = loggedAddress{index: index, address: address}
			}
		}
	}
	p.hints.Store(&hints)
}

// addressesIn returns the addresses of the quorum nodes that an entry registers or adds.
func addressesIn(log *raft.Log) map[transport.PeerID]string {
	if log.Type != raft.LogCommand {
		return nil
	}
	envelope, err := fsm.DecodeEnvelope(log.Data)
	if err != nil {
		return nil // the state machine reports this error
	}
	found := map[transport.PeerID]string{}
	for _, b := range envelope.GetBatches() {
		for _, r := range b.GetRecords() {
			if v := r.GetQuorumVoter(); v.GetAddress() != "" {
				if directory, err := fsm.UUIDFromBytes(v.GetDirectoryId()); err == nil {
					found[transport.PeerID{NodeID: v.GetNodeId(), Directory: directory}] = v.GetAddress()
				}
			}
			reg := r.GetControllerRegistered()
			directory, err := fsm.UUIDFromBytes(reg.GetDirectoryId())
			listeners, invalid := fsm.ListenersFromProto(reg.GetListeners())
			if err == nil && invalid == nil && len(listeners) > 0 {
				found[transport.PeerID{NodeID: reg.GetNodeId(), Directory: directory}] = listeners[0].Address()
			}
		}
	}
	return found
}

// hint returns the address that readHints found for peer. It returns "" once the image has caught up with that entry.
func (p *peers) hint(peer transport.PeerID) string {
	hints := p.hints.Load()
	if hints == nil {
		return ""
	}
	if h := (*hints)[peer]; h.index > p.machine.index.Load() {
		return h.address
	}
	return ""
}
