package quorum

import (
	"errors"
	"strings"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/transport"
)

// peerProblemsProto returns the members whose last dial failed, for `skiff doctor`.
func (m *member) peerProblemsProto() []*quorumv1.PeerProblem {
	var list []*quorumv1.PeerProblem
	problems := m.layer.Problems()
	for _, peer := range m.otherServers() {
		p, failed := problems[peer]
		if !failed {
			continue
		}
		out := &quorumv1.PeerProblem{
			Peer:  &quorumv1.Voter{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Address: m.node.book.Public(peer)},
			Error: strings.ToValidUTF8(oneLine(p.Err), "?"), // it can quote the peer, and protobuf requires UTF-8
			AgeMs: time.Since(p.Since).Milliseconds(), Failure: client.DialFailureOf(p.Err),
		}
		if refused, ok := errors.AsType[*transport.RefusedError](p.Err); ok {
			out.HandshakeResult = uint32(refused.Result)
		}
		list = append(list, out)
	}
	return list
}
