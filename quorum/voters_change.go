package quorum

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// ChangeQuorum records the target of a node id. The reconciler then changes Raft's configuration.
func (s *service) ChangeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	return m.voters.changeQuorum(ctx, req)
}

// changeQuorum implements ChangeQuorum. It returns gRPC errors.
func (v *voters) changeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error) {
	if !v.loop.Active() { // until the claim is applied, the committed configuration may be outdated
		return nil, rpc.Refusal(codes.Unavailable, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			fmt.Sprintf("node %d is not the active controller", v.self.NodeID), v.peers.leaderAddress())
	}
	change, err := v.voterChange(ctx, req)
	if err != nil {
		return nil, err
	}
	cause := &metadatav1.Cause{
		Principal: cmp.Or(req.GetCause().GetPrincipal(), "User:ANONYMOUS"), RequestKind: "ChangeQuorum",
		ClientAddress: cmp.Or(req.GetCause().GetClientAddress(), callerOf(ctx)),
	}
	do := active.Do[controller.VoterChange, controller.VoterChangeResult]
	if change.DryRun {
		do = active.DoAllowStale // the proof of leadership may append an entry
	}
	result, offset, err := do(ctx, v.loop, controller.ChangeVoter, change, cause, fsm.RandomUUID(rand.Reader))
	if err != nil {
		return nil, v.peers.refusalOf(err)
	}
	resp := v.describeChange(result.State, change.Target)
	if warning := v.historyWarning(ctx, result.State); warning != "" {
		resp.Warning = strings.TrimSuffix(warning+"; "+resp.Warning, "; ")
	}
	if result.Changed && !change.DryRun {
		v.wake.set()
	}
	resp.Changed, resp.MetadataOffset = result.Changed, offset
	return resp, nil
}

// voterChange collects what the controller needs to decide a request.
func (v *voters) voterChange(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (change controller.VoterChange, err error) {
	change = controller.VoterChange{
		Target: fsm.QuorumVoter{ID: req.GetNodeId()}, Replace: req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE,
		AcceptNoMargin: req.GetAcceptNoMargin(), DryRun: req.GetDryRun(), ForwardedBy: req.GetForwardedBy(),
	}
	if raw := req.GetDirectoryId(); len(raw) > 0 {
		if change.OnlyDirectory, err = fsm.UUIDFromBytes(raw); err != nil || change.OnlyDirectory.IsZero() {
			return change, invalidChange("the directory id must be non-zero and 16 bytes long")
		}
	}
	healthy := v.recentlyHealthy
	switch {
	case req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE:
		healthy = v.confirmHealth(ctx)
	case req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_ADD, change.Replace:
		node, err := v.findNewNode(ctx, req)
		if err != nil {
			return change, cmp.Or(v.refuseDuplicate(change), err)
		}
		change.Target.DirectoryID, change.Target.Address = node.peer().Directory, node.address
	default:
		return change, invalidChange("unknown change %d", req.GetChange())
	}
	change.Observed, _ = v.observe(healthy)
	return change, nil
}

// refuseDuplicate returns DUPLICATE_VOTER if an AddRaftVoter request has the id of a voter. Kafka checks that before it
// contacts the new node, so this error takes precedence over those of findNewNode.
func (v *voters) refuseDuplicate(change controller.VoterChange) error {
	current, ok := v.state().Target(change.Target.ID)
	if change.Replace || change.OnlyDirectory.IsZero() || !ok || current.Role != membership.Voter {
		return nil
	}
	return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER,
		fmt.Sprintf("node %[1]d already votes with directory %[2]s; choose another node.id, or run `skiff quorum replace %[1]d`", current.NodeID, current.Directory), "")
}

// findNewNode returns the status of the node that a request names, if that node is a member or may become one.
func (v *voters) findNewNode(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (peerStatus, error) {
	id, s := req.GetNodeId(), v.state()
	node := peerStatus{address: req.GetAddress()}
	if node.address == "" {
		current, ok := s.Target(id)
		if !ok {
			return node, v.peers.refusalOf(controller.NoSuchVoter(id))
		}
		node.address = v.peers.publicAddress(transport.PeerID(current.ID))
	}
	_, _, err := net.SplitHostPort(node.address)
	if err != nil {
		return node, invalidChange("address %.100q of node %d is not HOST:PORT", node.address, id)
	}
	if node.status, err = v.peers.fetchStatus(ctx, node.address); err != nil {
		return node, rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT,
			fmt.Sprintf("node %d cannot reach node %d at %s (%s); start it there with an empty directory, or pass its address as %d@HOST:PORT",
				v.self.NodeID, id, node.address, client.Reason(err), id), "")
	}
	switch found, want := node.peer(), req.GetDirectoryId(); {
	case found.NodeID != id || found.Directory.IsZero():
		return node, invalidChange("%s is node %d, not %d; correct the address, or node.id of that node",
			node.address, found.NodeID, id)
	case len(want) > 0 && !bytes.Equal(want, found.Directory.Bytes()):
		return node, invalidChange("node %d at %s has directory %s, not %s",
			id, node.address, found.Directory, fsm.UUID(want))
	case s.Has(membership.ID(found)):
		return node, nil
	}
	if err := v.checkJoinable(node); err != nil {
		return node, invalidChange("%v", err)
	}
	return node, nil
}

func invalidChange(format string, args ...any) error {
	return rpc.Refusal(codes.InvalidArgument,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, fmt.Sprintf(format, args...), "")
}
