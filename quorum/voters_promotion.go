package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// learnerStableFor is how long a learner must pass every check before it votes: five checks in a row. Raft counts a
	// new voter at once, whether it works or not.
	learnerStableFor = 4 * checkInterval
	// checkTimeout limits one round of checks.
	checkTimeout = 5 * time.Second
	// reachTimeout limits the handshakes of one Reach call.
	reachTimeout = 2 * time.Second
)

// checkRound holds the results of one round of readiness checks. It is immutable.
type checkRound struct {
	started time.Time
	// nextOffset is the controller's next metadata offset at the start. A learner must have it by the next round.
	nextOffset int64
	results    map[membership.ID]checkResult
}

// checkResult says whether a member was ready for its next role.
type checkResult struct {
	role membership.Role
	err  error
	// since is the start of the first of the consecutive rounds that the member has passed.
	since time.Time
}

// ready returns the value of [membership.Member.Ready].
func (c *checkRound) ready(m membership.Member) bool {
	result, checked := c.results[m.ID]
	if !checked || result.err != nil {
		return false
	}
	return m.Role != membership.Learner || result.role == m.Role && c.started.Sub(result.since) >= learnerStableFor
}

// checkMembers checks all other members concurrently, so that an unreachable one does not fail the rest.
func (v *voters) checkMembers(s membership.State, previous *checkRound) *checkRound {
	ctx, cancel := context.WithTimeout(v.ctx, checkTimeout)
	defer cancel()
	round := &checkRound{started: time.Now(), nextOffset: v.machine.image.Load().NextOffset(), results: map[membership.ID]checkResult{}}
	errs := inParallel(s.Members, func(who membership.Member) error { return v.checkMemberReady(ctx, s, who, previous.nextOffset) })
	for i, who := range s.Members {
		result := checkResult{role: who.Role, err: errs[i], since: round.started}
		if last, ok := previous.results[who.ID]; ok && last.err == nil && last.role == who.Role {
			result.since = last.since
		}
		round.results[who.ID] = result
	}
	return round
}

// checkMemberReady returns why a member is not ready for its next role. For a joining node, it sends the join plan.
func (v *voters) checkMemberReady(ctx context.Context, s membership.State, who membership.Member, nextOffset int64) error {
	peer := transport.PeerID(who.ID)
	if who.Leader {
		return nil
	}
	if who.Role == membership.Voter && !who.Healthy {
		return errors.New("it does not keep up with the leader")
	}
	found, err := v.peers.find(ctx, peer)
	if err != nil {
		return fmt.Errorf("node %d cannot reach it: %s", v.self.NodeID, dialReasons(err))
	}
	switch st := found.status; {
	case who.Role == membership.Joining:
		return v.seed(ctx, found)
	case st.GetFrozen() != "":
		return fmt.Errorf("it cannot apply the metadata: %s", st.GetFrozen())
	case st.GetDiskLow():
		return errors.New("its disk is nearly full")
	case !who.Healthy || st.GetNextMetadataOffset() < nextOffset:
		return v.catchingUp(peer, st)
	case who.Role == membership.Learner:
		return v.checkConnections(ctx, s, found)
	}
	return nil
}

// catchingUp describes the progress of a member that is behind.
func (v *voters) catchingUp(peer transport.PeerID, st *quorumv1.StatusResponse) error {
	if sent, size := v.raft.network.SnapshotProgress(peer.ServerID()); size > 0 {
		return fmt.Errorf("catching up: %d%% of a snapshot of %.1f MB sent", 100*sent/size, float64(size)/1e6)
	}
	return fmt.Errorf("catching up: applied index %d of %d", st.GetAppliedIndex(), v.raft.CommitIndex())
}

// checkConnections checks that the learner and every healthy voter can dial each other. Replication uses only the
// leader's connections, so a firewall between two other nodes would otherwise show at the next election.
func (v *voters) checkConnections(ctx context.Context, s membership.State, learner peerStatus) error {
	var voters []transport.PeerID
	for _, who := range s.Members {
		if who.Role == membership.Voter && who.Healthy {
			voters = append(voters, transport.PeerID(who.ID))
		}
	}
	if err := v.requestReach(ctx, learner, voters...); err != nil {
		return err
	}
	return errors.Join(inParallel(voters, func(voter transport.PeerID) error {
		if voter == v.self {
			return nil
		}
		found, err := v.peers.find(ctx, voter)
		if err != nil {
			return fmt.Errorf("node %d cannot reach node %d: %w", v.self.NodeID, voter.NodeID, err)
		}
		if found.status.GetFrozen() != "" {
			return nil // its image lacks the learner's address, and it must not block its own replacement
		}
		return v.requestReach(ctx, found, learner.peer())
	})...)
}

// requestReach asks a node to dial the peers.
func (v *voters) requestReach(ctx context.Context, from peerStatus, peers ...transport.PeerID) error {
	conn, err := v.peers.dialQuorum(from.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	req := &quorumv1.ReachRequest{}
	for _, p := range peers {
		req.Peers = append(req.Peers, p.String())
	}
	resp, err := quorumv1.NewQuorumServiceClient(conn).Reach(ctx, req)
	if err != nil {
		return fmt.Errorf("node %d could not test its connections: %s", from.status.GetNodeId(), oneLine(err))
	}
	if failures := resp.GetFailures(); len(failures) > 0 {
		return fmt.Errorf("%s; check advertised.listeners and the firewalls", strings.Join(failures, "; "))
	}
	return nil
}

// Reach runs the Raft handshake with other members. The caller cannot choose the addresses.
func (s *service) Reach(ctx context.Context, req *quorumv1.ReachRequest) (*quorumv1.ReachResponse, error) {
	m := s.node.member.Load()
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	peers := slices.DeleteFunc(m.raft.otherServers(), func(p transport.PeerID) bool { return !slices.Contains(req.GetPeers(), p.String()) })
	if len(peers) != len(req.GetPeers()) {
		return nil, status.Errorf(codes.FailedPrecondition, "only %d of the %d peers are in the configuration of node %d",
			len(peers), len(req.GetPeers()), m.local.self.NodeID)
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	resp := &quorumv1.ReachResponse{}
	for i, err := range inParallel(peers, func(p transport.PeerID) error { return m.raft.layer.Locate(ctx, p) }) {
		if err != nil {
			resp.Failures = append(resp.Failures,
				fmt.Sprintf("node %d cannot reach node %d: %s", m.local.self.NodeID, peers[i].NodeID, oneLine(err)))
		}
	}
	return resp, nil
}

// inParallel calls do for all items concurrently, and returns the errors in the same order.
func inParallel[T any](items []T, do func(T) error) []error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = do(item) })
	}
	wg.Wait()
	return errs
}

// oneLine formats a gRPC error or a joined error for a status message.
func oneLine(err error) string { return strings.ReplaceAll(status.Convert(err).Message(), "\n", "; ") }

// dialReasons describes a failed search for a member without gRPC's prefixes. The error has one line for each address.
func dialReasons(err error) string {
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		lines[i] = client.Reason(errors.New(line))
	}
	return strings.Join(lines, "; ")
}
