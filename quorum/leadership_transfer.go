package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

// hashicorp/raft rejects every proposal while a leadership transfer is in progress. It does not check that the target
// is alive, not even when it picks the target itself. A second transfer to an unreachable target blocks on a full
// channel, and if the leader steps down at that moment, the transfer stays in progress forever (hashicorp/raft#696).
//
// So this node always names the target, checks it first, and tries once. If the transfer gets stuck anyway, the process
// exits, because only a restart resets that state. See docs/internals/design/raft.md#transfers.

// transferGrace is how long a transfer may take beyond the two election timeouts that Raft allows it.
const transferGrace = 3 * time.Second

// errNoPeer is returned when the quorum has no other voter to transfer leadership to.
var errNoPeer = errors.New("the quorum has no other voter")

// transfers moves the Raft leadership to another voter.
type transfers struct {
	*local
	raft     *raftNode
	machine  *stateMachine
	peers    *peers
	watchdog *watchdog
	// deadline is when the latest transfer must be over; nil before the first.
	deadline atomic.Pointer[time.Time]
}

// transfer transfers leadership to target. If target is nil, it picks a voter that is alive and has caught up.
func (t *transfers) transfer(target *transport.PeerID) error {
	to, err := t.check(target)
	if err == nil {
		err = t.transferUnchecked(to)
	}
	if target == nil && t.raft.State() != raft.Leader {
		return nil // the caller only wanted this node to stop leading
	}
	return err
}

// check returns the voter that transfer would make the leader.
func (t *transfers) check(target *transport.PeerID) (transport.PeerID, error) {
	candidates := t.raft.otherVoters()
	if len(candidates) == 0 {
		return transport.PeerID{}, errNoPeer
	}
	if target != nil {
		candidates = []transport.PeerID{*target}
	} else if t.machine.fault.Load() == nil { // a frozen leader must exit if no voter takes over, so any voter will do
		return t.chooseUnfrozen(candidates)
	}
	return t.awaitCaughtUp(candidates)
}

// chooseUnfrozen is like awaitCaughtUp, but skips frozen voters. It modifies candidates.
func (t *transfers) chooseUnfrozen(candidates []transport.PeerID) (transport.PeerID, error) {
	var skipped error
	for len(candidates) > 0 {
		to, err := t.awaitCaughtUp(candidates)
		if err != nil {
			return to, errors.Join(skipped, err)
		}
		if err = t.checkNotFrozen(t.ctx, to); err == nil {
			return to, nil
		}
		skipped = errors.Join(skipped, err)
		candidates = slices.DeleteFunc(candidates, func(p transport.PeerID) bool { return p == to })
	}
	return transport.PeerID{}, skipped
}

// checkNotFrozen returns an error if a voter has stopped applying entries. As the leader it would resign at once. An
// unreachable voter is not an error here, because awaitCaughtUp checks that through Raft's own connections.
func (t *transfers) checkNotFrozen(ctx context.Context, voter transport.PeerID) error {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.timeout()/2)
	defer cancel()
	if found, err := t.peers.find(ctx, voter); err == nil && found.status.GetFrozen() != "" {
		return fmt.Errorf("node %d cannot lead: %s", voter.NodeID, found.status.GetFrozen())
	}
	return nil
}

// awaitCaughtUp returns the first candidate that responds to a new heartbeat and has all committed entries. Writes
// continue while it waits.
func (t *transfers) awaitCaughtUp(candidates []transport.PeerID) (transport.PeerID, error) {
	commit, chosen := max(t.raft.CommitIndex(), 1), -1
	var responded transport.Followers
	err := t.raft.awaitFollowers(t.ctx, t.raft.CurrentTerm(), func(followers transport.Followers) bool {
		responded = followers
		for id, match := range followers { // in random order, so that two unfit nodes cannot keep choosing each other
			if match >= commit && chosen < 0 {
				chosen = slices.IndexFunc(candidates, func(p transport.PeerID) bool { return p.ServerID() == id })
			}
		}
		return chosen >= 0
	})
	if err == nil {
		return candidates[chosen], nil
	}
	var reasons []error
	for _, p := range candidates {
		if _, ok := responded[p.ServerID()]; ok {
			reasons = append(reasons, fmt.Errorf("node %d has not caught up to commit index %d", p.NodeID, commit))
		} else {
			reasons = append(reasons, fmt.Errorf("node %d does not respond to the leader", p.NodeID))
		}
	}
	return transport.PeerID{}, errors.Join(reasons...)
}

// transferUnchecked runs one Raft leadership transfer.
// It has its own timeout, because Raft may never complete the future.
func (t *transfers) transferUnchecked(to transport.PeerID) error {
	timeout := 2*t.raft.ReloadableConfig().ElectionTimeout + transferGrace
	deadline := time.Now().Add(timeout)
	previous := t.deadline.Swap(&deadline)

	expired := make(chan struct{})
	timer := time.AfterFunc(timeout, func() { close(expired) })
	defer timer.Stop()
	future := t.raft.LeadershipTransferToServer(to.ServerID(), to.ServerAddress())
	cancelWaitOn(future, expired)
	err := future.Error()
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		t.deadline.CompareAndSwap(&deadline, previous) // retries must not extend the time of a stuck transfer
	}
	return err
}

// exitIfStuck is called when Raft has rejected a proposal because a transfer is in progress. A stuck leader
// still sends heartbeats, so the other nodes would never replace it.
func (t *transfers) exitIfStuck() {
	if deadline := t.deadline.Load(); deadline != nil && time.Now().After(*deadline) {
		t.fail(exit.Broken("restart this node; its data is intact",
			"a leadership transfer is stuck and blocks all metadata writes (hashicorp/raft#696)"))
	}
}

// handOver transfers leadership before a graceful shutdown.
func (t *transfers) handOver() {
	if t.raft.State() != raft.Leader || t.watchdog.stall.Load() != nil {
		return // a transfer needs a leader with a working disk
	}
	switch err := t.transfer(nil); {
	case errors.Is(err, errNoPeer):
	case err != nil:
		t.logger.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	default:
		t.logger.Info("leadership transferred")
	}
}

// TransferLeadership hands the active controller's role to another voter.
func (s *service) TransferLeadership(ctx context.Context, req *quorumv1.TransferLeadershipRequest) (*quorumv1.TransferLeadershipResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	target, err := m.transfers.target(ctx, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	if err := m.transfers.transfer(target); err != nil {
		return nil, status.Errorf(codes.Unavailable, "leadership was not transferred: %v", err)
	}
	return &quorumv1.TransferLeadershipResponse{LeaderId: m.transfers.awaitLeader(ctx)}, nil
}

// CheckTransfer is the dry run of TransferLeadership.
func (s *service) CheckTransfer(ctx context.Context, req *quorumv1.CheckTransferRequest) (*quorumv1.CheckTransferResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	target, err := m.transfers.target(ctx, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	to, err := m.transfers.check(target)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "leadership cannot be transferred: %v", err)
	}
	return &quorumv1.CheckTransferResponse{NodeId: to.NodeID}, nil
}

// target returns the voter with the given id, or nil if the id is negative and this node should choose. It
// rejects a voter that would give leadership away again at once.
func (t *transfers) target(ctx context.Context, nodeID int32) (*transport.PeerID, error) {
	if nodeID < 0 {
		return nil, nil
	}
	if nodeID == t.self.NodeID {
		return nil, status.Errorf(codes.InvalidArgument, "node %d is already the leader", nodeID)
	}
	voters := t.raft.voters()
	slices.Reverse(voters) // during a replacement, prefer the new directory
	i := slices.IndexFunc(voters, func(p transport.PeerID) bool { return p.NodeID == nodeID })
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "node %d is not a voter of this quorum", nodeID)
	}
	if err := t.checkNotFrozen(ctx, voters[i]); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &voters[i], nil
}

// awaitLeader waits briefly for another node to become the leader. It returns that node's id, or -1 on a timeout.
func (t *transfers) awaitLeader(ctx context.Context) int32 {
	const step, patience = 10 * time.Millisecond, 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		if leader, ok := t.raft.leader(); ok && leader != t.self {
			return leader.NodeID
		}
		if !sleep.For(ctx, step) {
			return t.raft.leaderID()
		}
	}
}
