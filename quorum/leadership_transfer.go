package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/transport"
)

// hashicorp/raft rejects every proposal while a leadership transfer is in progress. It does not check that the target is
// alive, not even when it picks the target itself. A second transfer to an unreachable target blocks on a full channel,
// and if the leader steps down at that moment, the transfer stays in progress forever (hashicorp/raft#696).
//
// So this node always names the target, checks it first, and tries once. If the transfer gets stuck anyway, the process
// exits, because only a restart resets that state. See ADR 0045.

// transferGrace is how long a transfer may take beyond the two election timeouts that Raft allows it.
const transferGrace = 3 * time.Second

// errNoPeer is returned when the quorum has no other voter to transfer leadership to.
var errNoPeer = errors.New("the quorum has no other voter")

// transfer transfers leadership to target. If target is nil, it picks a voter that is alive and has caught up.
func (m *member) transfer(target *transport.PeerID) error {
	to, err := m.checkTransfer(target)
	if err == nil {
		err = m.transferUnchecked(to)
	}
	if target == nil && m.raft.State() != raft.Leader {
		return nil // the caller only wanted this node to stop leading
	}
	return err
}

// checkTransfer returns the voter that transfer would make the leader.
func (m *member) checkTransfer(target *transport.PeerID) (transport.PeerID, error) {
	candidates := m.otherVoters()
	if len(candidates) == 0 {
		return transport.PeerID{}, errNoPeer
	}
	if target != nil {
		candidates = []transport.PeerID{*target}
	} else if m.machine.fault.Load() == nil { // a frozen leader must exit if no voter takes over, so any voter will do
		return m.chooseUnfrozen(candidates)
	}
	return m.awaitCaughtUp(candidates)
}

// chooseUnfrozen is like awaitCaughtUp, but skips frozen voters. It modifies candidates.
func (m *member) chooseUnfrozen(candidates []transport.PeerID) (transport.PeerID, error) {
	var skipped error
	for len(candidates) > 0 {
		to, err := m.awaitCaughtUp(candidates)
		if err != nil {
			return to, errors.Join(skipped, err)
		}
		if err = m.checkNotFrozen(m.ctx, to); err == nil {
			return to, nil
		}
		skipped = errors.Join(skipped, err)
		candidates = slices.DeleteFunc(candidates, func(p transport.PeerID) bool { return p == to })
	}
	return transport.PeerID{}, skipped
}

// checkNotFrozen returns an error if a voter has stopped applying entries. As the leader it would resign at once. An
// unreachable voter is not an error here, because awaitCaughtUp checks that through Raft's own connections.
func (m *member) checkNotFrozen(ctx context.Context, voter transport.PeerID) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.timeout()/2)
	defer cancel()
	if found, err := m.find(ctx, voter); err == nil && found.status.GetFrozen() != "" {
		return fmt.Errorf("node %d cannot lead: %s", voter.NodeID, found.status.GetFrozen())
	}
	return nil
}

// otherVoters returns the voters except this node.
func (m *member) otherVoters() []transport.PeerID {
	return slices.DeleteFunc(m.voters(), func(p transport.PeerID) bool { return p == m.self })
}

// awaitCaughtUp returns the first candidate that responds to a new heartbeat and has all committed entries. Writes
// continue while it waits.
func (m *member) awaitCaughtUp(candidates []transport.PeerID) (transport.PeerID, error) {
	commit, chosen := max(m.raft.CommitIndex(), 1), -1
	var responded transport.Followers
	err := m.awaitFollowers(m.ctx, m.raft.CurrentTerm(), func(followers transport.Followers) bool {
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

// awaitFollowers sends a round of heartbeats and waits for enough responses, at most for one election timeout.
func (m *member) awaitFollowers(ctx context.Context, term uint64, enough func(transport.Followers) bool) error {
	ctx, cancel := context.WithTimeout(ctx, m.raft.ReloadableConfig().ElectionTimeout)
	defer cancel()
	// VerifyLeader only triggers the heartbeats. Its result also counts responses to heartbeats sent before the call.
	return m.network.AwaitFollowers(ctx, term, func() { m.raft.VerifyLeader() }, enough)
}

// transferUnchecked runs one Raft leadership transfer. It has its own timeout, because Raft may never complete the future.
func (m *member) transferUnchecked(to transport.PeerID) error {
	timeout := 2*m.raft.ReloadableConfig().ElectionTimeout + transferGrace
	deadline := time.Now().Add(timeout)
	previous := m.transferDeadline.Swap(&deadline)

	expired := make(chan struct{})
	timer := time.AfterFunc(timeout, func() { close(expired) })
	defer timer.Stop()
	future := m.raft.LeadershipTransferToServer(to.ServerID(), to.ServerAddress())
	cancelWaitOn(future, expired)
	err := future.Error()
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		m.transferDeadline.CompareAndSwap(&deadline, previous) // retries must not extend the time of a stuck transfer
	}
	return err
}

// exitIfTransferStuck is called when Raft has rejected a proposal because a transfer is in progress. A stuck leader
// still sends heartbeats, so the other nodes would never replace it.
func (m *member) exitIfTransferStuck() {
	if deadline := m.transferDeadline.Load(); deadline != nil && time.Now().After(*deadline) {
		m.node.fail(exit.Broken("restart this node; its data is intact",
			"a leadership transfer is stuck and blocks all metadata writes (hashicorp/raft#696)"))
	}
}

// handOver transfers leadership before a graceful shutdown.
func (m *member) handOver() {
	if m.raft.State() != raft.Leader || m.stall.Load() != nil {
		return // a transfer needs a leader with a working disk
	}
	switch err := m.transfer(nil); {
	case errors.Is(err, errNoPeer):
	case err != nil:
		m.logger.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	default:
		m.logger.Info("leadership transferred")
	}
}
