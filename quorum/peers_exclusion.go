package quorum

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Raft does not inform a node that it was removed, and cannot distinguish two copies of one directory. In both cases
// the process hears from no leader, so it tries to register. The active controller then responds with an exclusion,
// and the process exits (docs/internals/design/voters.md#registration).

// belongs reports whether a directory is in the latest configuration, or is about to be added.
func (r *registry) belongs(who transport.PeerID) bool {
	target, ok := r.machine.image.Load().QuorumVoter(who.NodeID)
	if ok && !target.Removed() && target.DirectoryID == who.Directory {
		return true
	}
	return who == r.self || slices.Contains(r.raft.otherServers(), who)
}

// isLeaving reports whether the node id was removed, or has another directory as its target.
func isLeaving(img *fsm.Image, who transport.PeerID) bool {
	target, ok := img.QuorumVoter(who.NodeID)
	return ok && target.DirectoryID != who.Directory
}

func notAMember(who transport.PeerID) error {
	return rpc.Refusal(codes.PermissionDenied, controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
		fmt.Sprintf("%s is not a member of this quorum", who), "")
}

// checkMember rejects a directory that does not belong to the quorum. The rejection is an exclusion only if the
// removal is committed, because the next leader may otherwise undo it.
func (r *registry) checkMember(ctx context.Context, who transport.PeerID) error {
	if r.belongs(who) {
		return nil
	}
	if r.confirmActive(ctx) != nil || r.belongs(who) || r.raft.committed.has(who) {
		return notAMember(who)
	}
	return withExclusion(notAMember(who), quorumv1.Exclusion_EXCLUSION_NOT_A_MEMBER)
}

// checkOnlyProcess rejects a process if another one runs with the same directory id at the member's known address.
// Both could vote in one term.
func (r *registry) checkOnlyProcess(ctx context.Context, who transport.PeerID, incarnation []byte) error {
	address, running := r.peers.advertised(), r.incarnation.Bytes()
	if who != r.self {
		address = r.peers.book.Public(who)
		found, err := r.peers.fetchStatus(ctx, address)
		if err != nil || (peerStatus{status: found}).peer() != who {
			return nil //nolint:nilerr // the member has left that address
		}
		running = found.GetIncarnationId()
	}
	if len(running) == 0 || bytes.Equal(running, incarnation) {
		return nil
	}
	refusal := rpc.Refusal(codes.PermissionDenied, controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
		fmt.Sprintf("node %d is already running at %s with the same directory id %s", who.NodeID, address, who.Directory), "")
	if r.confirmActive(ctx) != nil {
		return refusal
	}
	return withExclusion(refusal, quorumv1.Exclusion_EXCLUSION_DUPLICATE_DIRECTORY)
}

// confirmActive returns nil if this node is the active controller and a majority still follows it.
func (r *registry) confirmActive(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	if _, err := r.loop.Barrier(ctx); err != nil {
		return r.peers.refusalOf(err)
	}
	return nil
}

// withExclusion adds a reason to a gRPC error.
func withExclusion(refusal error, reason quorumv1.Exclusion) error {
	detailed, err := status.Convert(refusal).WithDetails(&quorumv1.Excluded{Reason: reason})
	if err != nil {
		return refusal
	}
	return detailed.Err()
}

// exclusionIn returns the exit error for an exclusion in the response to a registration, or nil.
func (r *registrar) exclusionIn(response error) *exit.Error {
	s := status.Convert(response)
	for _, detail := range s.Details() {
		excluded, _ := detail.(*quorumv1.Excluded)
		switch excluded.GetReason() {
		case quorumv1.Exclusion_EXCLUSION_NOT_A_MEMBER:
			return exit.Unusable("`skiff history` shows the change; to bring the node back, start it with an empty directory and run `skiff quorum add ID@HOST:PORT` or `skiff quorum replace ID`",
				"node %d with the directory %s (id %s) is no longer a member of the quorum: it was removed or replaced",
				r.self.NodeID, r.cfg.DataDir, r.self.Directory)
		case quorumv1.Exclusion_EXCLUSION_DUPLICATE_DIRECTORY:
			return exit.Refused("do not start this copy again; for another node, use an empty directory and a new node.id",
				"%s is a copy of a directory that is in use: %s", r.cfg.DataDir, s.Message())
		case quorumv1.Exclusion_EXCLUSION_UNSPECIFIED:
		}
	}
	return nil
}

// authenticateExclusion returns nil if the sender of an exclusion may stop this node. The active controller may have
// joined after this node was removed. So it is enough that an authenticated node names it as the leader.
func (r *registrar) authenticateExclusion(sender peerStatus, found []peerStatus) error {
	err := r.peers.authenticate(sender.peer(), sender.address)
	if err == nil || slices.ContainsFunc(found, func(f peerStatus) bool {
		return f.address != sender.address && f.status.GetActiveController() == sender.address &&
			r.peers.authenticate(f.peer(), f.address) == nil
	}) {
		return nil
	}
	if suppressed, due := r.exclusionLog.Allow("exclusion"); due {
		r.logger.Warn("an unverified peer reports that this node was removed or is a copy; ignoring it",
			"address", sender.address, "error", err,
			"suppressed", suppressed,
			"fix", "if that is true, stop this node; or add the address to controller.quorum.bootstrap.servers")
	}
	return err
}
