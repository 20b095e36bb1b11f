package quorum

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// joinSilence is how long the old directory must have been gone before an empty one may replace it.
	joinSilence = 10 * time.Second
	// joinSilenceMin is how much of that the current leader must have observed. It is enough for the old directory to
	// register another address.
	joinSilenceMin = 5 * time.Second
)

// Join replaces a voter without an operator. That needs proof that its disk was replaced
// (docs/internals/design/voters.md#auto-join):
//
//   - The quorum has the node id. So a removed or mistyped id stays out.
//   - No other directory of that id is running, and all have been gone for joinSilence.
//   - The sender responds at the address of such a directory. So it is not a second node with the same id.
//
// Kafka's auto-join (KIP-853) requires none of these, and lets a removed voter return (KAFKA-19850).
func (s *service) Join(ctx context.Context, req *quorumv1.JoinRequest) (*quorumv1.JoinResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	who, err := peerFromProto(req)
	if err != nil {
		return nil, err
	}
	if err := m.registry.confirmActive(ctx); err != nil {
		return nil, err
	}
	refusal, err := m.voters.join(ctx, who, req.GetDryRun())
	return &quorumv1.JoinResponse{Refusal: refusal}, err
}

func (v *voters) join(ctx context.Context, who transport.PeerID, dryRun bool) (refusal string, err error) {
	id, state := who.NodeID, v.state()
	target, known := state.Target(id)
	if !known {
		return fmt.Sprintf("node %d was removed from the quorum or has never been in it; to add it, run `skiff quorum add %d@HOST:PORT`", id, id), nil
	}
	if target.ID == membership.ID(who) {
		return "", nil
	}
	var old []transport.PeerID
	for _, other := range state.Members {
		if other.NodeID == id && other.Directory != who.Directory {
			old = append(old, transport.PeerID(other.ID))
		}
	}
	if refusal := v.checkStopped(ctx, old); refusal != "" || dryRun {
		return refusal, nil
	}
	address, refusal := v.inheritedAddress(ctx, who, old)
	if refusal != "" {
		return refusal, nil
	}
	if !v.goneLongEnough(ctx, old, address) {
		return fmt.Sprintf("the old directory of node %d must be silent for %s first", id, joinSilence), nil
	}
	if now, _ := v.state().Target(id); now.ID != target.ID {
		return fmt.Sprintf("another request has just changed node %d", id), nil
	}
	_, err = v.changeQuorum(ctx, &quorumv1.ChangeQuorumRequest{
		Change: quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE, NodeId: id, DirectoryId: who.Directory.Bytes(), Address: address,
		Cause: &metadatav1.Cause{Principal: "controller"},
	})
	if err != nil && refusalCode(err) != controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER {
		return status.Convert(err).Message(), nil
	}
	return "", err
}

// goneLongEnough reports whether the old directories have been gone for joinSilence. A leader knows only its own term.
// After a failover, it also counts how long the empty node has been running at their address. Otherwise each failover
// would restart the wait.
func (v *voters) goneLongEnough(ctx context.Context, old []transport.PeerID, address string) bool {
	silence := never
	for _, p := range old {
		silence = min(silence, v.silence(p))
	}
	return silence >= joinSilence || silence >= joinSilenceMin && v.peers.uptimeAt(ctx, address) >= joinSilence
}

// checkStopped returns a refusal if one of the directories responds at any of its addresses.
func (v *voters) checkStopped(ctx context.Context, directories []transport.PeerID) (refusal string) {
	for _, p := range directories {
		if _, err := v.peers.find(ctx, p); err == nil || p == v.self {
			return fmt.Sprintf("node %d is already running at %s; correct node.id, or run `skiff quorum replace %d@HOST:PORT` to replace that node",
				p.NodeID, v.peers.publicAddress(p), p.NodeID)
		}
	}
	return ""
}

// inheritedAddress returns the address of an old directory at which who responds now.
func (v *voters) inheritedAddress(ctx context.Context, who transport.PeerID, old []transport.PeerID) (address, refusal string) {
	for _, p := range old {
		address = v.peers.publicAddress(p)
		if found, err := v.peers.fetchStatus(ctx, address); err == nil && (peerStatus{status: found}).peer() == who {
			return address, ""
		}
	}
	return "", fmt.Sprintf("the quorum expects node %d at %s, and this node does not respond there; if it is the replacement, run `skiff quorum replace %d@HOST:PORT`",
		who.NodeID, address, who.NodeID)
}
