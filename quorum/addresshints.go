package quorum

import (
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/transport"
)

// hintsMax bounds the entries that are read for addresses.
const hintsMax = 100_000

// loggedAddress is where a member registered, by an entry of the log that need not be committed.
type loggedAddress struct {
	index   uint64
	address string
}

// readHints reads the members' addresses from the part of the log that is not applied yet, the newest entries first. After a
// restart the image is that of the last snapshot until a leader is heard, and there is none as long as nodes that have moved
// since do not find each other. An entry that will never be committed is as good: the handshake proves who answers.
func (m *member) readHints() {
	hints := map[transport.PeerID]loggedAddress{}
	others := m.otherServers()
	applied, last := m.machine.index.Load(), m.raft.LastIndex()
	for index := last; index > applied && last-index < hintsMax && len(hints) < len(others) && m.ctx.Err() == nil; index-- {
		var log raft.Log
		if err := m.store.GetLog(index, &log); err != nil {
			break // the log begins behind it
		}
		for peer, address := range addressesIn(&log) {
			if _, newer := hints[peer]; !newer {
				hints[peer] = loggedAddress{index: index, address: address}
			}
		}
	}
	m.hints.Store(&hints)
}

// addressesIn returns where the quorum nodes that an entry registers are reached.
func addressesIn(log *raft.Log) map[transport.PeerID]string {
	if log.Type != raft.LogCommand {
		return nil
	}
	envelope, err := fsm.DecodeEnvelope(log.Data)
	if err != nil {
		return nil // the fold reports it
	}
	found := map[transport.PeerID]string{}
	for _, b := range envelope.GetBatches() {
		for _, r := range b.GetRecords() {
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

// hint is the address of a peer in the part of the log that was not applied when it was read, empty if there is none or if the
// image has got there.
func (m *member) hint(peer transport.PeerID) string {
	hints := m.hints.Load()
	if hints == nil {
		return ""
	}
	if h := (*hints)[peer]; h.index > m.machine.index.Load() {
		return h.address
	}
	return ""
}
