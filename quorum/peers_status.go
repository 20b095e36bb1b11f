package quorum

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/transport"
)

// problemsProto returns the members whose last dial failed, for `skiff doctor`.
func (p *peers) problemsProto() []*quorumv1.PeerProblem {
	var list []*quorumv1.PeerProblem
	problems := p.raft.layer.Problems()
	for _, peer := range p.raft.otherServers() {
		problem, failed := problems[peer]
		if !failed {
			continue
		}
		out := &quorumv1.PeerProblem{
			Peer:  &quorumv1.Voter{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Address: p.book.Public(peer)},
			Error: strings.ToValidUTF8(oneLine(problem.Err), "?"), // it can quote the peer, and protobuf requires UTF-8
			AgeMs: time.Since(problem.Since).Milliseconds(), Failure: client.DialFailureOf(problem.Err),
		}
		if refused, ok := errors.AsType[*transport.RefusedError](problem.Err); ok {
			out.HandshakeResult = uint32(refused.Result)
		}
		list = append(list, out)
	}
	return list
}

// problemsText lists the peers that cannot be reached.
func (p *peers) problemsText() string {
	problems := p.raft.layer.Problems()
	lines := make([]string, 0, len(problems))
	for peer, problem := range problems {
		lines = append(lines, fmt.Sprintf("; peer %d unreachable since %s: %v", peer.NodeID, problem.Since.UTC().Format(time.RFC3339),
			strings.ReplaceAll(problem.Err.Error(), "\n", "; ")))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// votersProto returns the voters with their advertised addresses.
func (p *peers) votersProto() []*quorumv1.Voter { return p.serversProto(raft.Voter) }

func (p *peers) serversProto(suffrage raft.ServerSuffrage) []*quorumv1.Voter {
	var out []*quorumv1.Voter
	for _, server := range p.raft.servers() {
		peer, err := transport.ParsePeerID(string(server.ID))
		if err != nil || server.Suffrage != suffrage {
			continue
		}
		address := p.book.Public(peer)
		if peer == p.self {
			address = p.proposed()
		}
		out = append(out, &quorumv1.Voter{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Address: address})
	}
	return out
}
