package quorum

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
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

const (
	// joinInterval is the time between two requests to join.
	joinInterval = time.Second
	// joinTimeout limits one request, including the controller's checks.
	joinTimeout = 10 * time.Second
	// autoRejoinWait is how long a node with an unusable directory looks for an active controller.
	autoRejoinWait = 15 * time.Second
	// autoRejoinInterval is the least time between two automatic rejoins. Each keeps a copy of the old files, and a
	// disk that fails again so soon needs an operator.
	autoRejoinInterval = 24 * time.Hour
)

// errNoController is returned when no quorum node reports an active controller.
var errNoController = errors.New("no active controller was found")

// joiner asks the active controller to let an empty node take the place of its lost directory. See service.Join for
// the conditions.
type joiner struct {
	node *Node
	// clusterID is the only cluster to join. Empty accepts any.
	clusterID string
	// addresses are where the search for the controller starts.
	addresses []string
}

// newJoiner returns a joiner. rejoin may be nil.
func newJoiner(n *Node, rejoin *identity.Rejoin) *joiner {
	j := &joiner{node: n, addresses: slices.Concat(n.cfg.Bootstrap, slices.Collect(maps.Values(n.cfg.Peers)))}
	if rejoin != nil {
		j.addresses = append(j.addresses, rejoin.Addresses...)
		j.clusterID = rejoin.ClusterID
	}
	slices.Sort(j.addresses)
	j.addresses = slices.Compact(j.addresses)
	return j
}

// run repeats the request until the node is a member or stops.
func (j *joiner) run() {
	n := j.node
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	n.wg.Go(func() {
		select {
		case <-n.stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	for n.member.Load() == nil && ctx.Err() == nil {
		if plan := n.view.Load().plan; plan == nil || plan.Join != nil { // never interfere with an init or a recovery
			j.report(j.request(ctx, false))
		}
		sleep.For(ctx, joinInterval)
	}
}

// report publishes the result of a request for /readyz, and logs it if it is new.
func (j *joiner) report(err error) {
	reason := "the active controller is adding this node"
	if err != nil {
		reason = err.Error()
	}
	if was := j.node.joining.Swap(&reason); was == nil || *was != reason {
		j.node.logger.Info("waiting to join the quorum", "reason", reason)
	}
}

// request sends one Join to the active controller.
func (j *joiner) request(ctx context.Context, dryRun bool) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	address, err := j.findController(ctx)
	if err != nil {
		return err
	}
	conn, err := j.node.client.dialQuorum(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	self := j.node.view.Load().self
	resp, err := quorumv1.NewQuorumServiceClient(conn).Join(ctx,
		&quorumv1.JoinRequest{NodeId: self.NodeID, DirectoryId: self.Directory.Bytes(), DryRun: dryRun})
	switch {
	case err != nil:
		return fmt.Errorf("%w: %s: %s", errNoController, address, status.Convert(err).Message())
	case resp.GetRefusal() != "":
		return errors.New(resp.GetRefusal())
	}
	return nil
}

// findController returns the address of the active controller. If nodes disagree, the highest term counts.
func (j *joiner) findController(ctx context.Context) (string, error) {
	if len(j.addresses) == 0 {
		return "", errors.New("no address of the quorum is known; set controller.quorum.bootstrap.servers")
	}
	answers, _ := j.node.client.fetchStatuses(ctx, j.addresses) // some nodes may be down
	var best peerStatus
	cluster := j.clusterID
	for _, a := range answers {
		if a.status.GetActiveController() == "" {
			continue
		}
		theirs := a.status.GetPlan().GetClusterId()
		if cluster != "" && theirs != cluster {
			return "", fmt.Errorf("%s belongs to cluster %s, expected %s; correct controller.quorum.bootstrap.servers",
				a.address, theirs, cluster)
		}
		cluster = theirs
		if term := a.status.GetTerm(); term > best.status.GetTerm() || term == best.status.GetTerm() && a.status.GetActive() {
			best = a
		}
	}
	switch {
	case best.status == nil:
		return "", fmt.Errorf("%w at %v; run `skiff quorum init` for a new cluster, and `skiff doctor` otherwise",
			errNoController, j.addresses)
	case best.status.GetActive():
		return best.address, nil
	}
	return best.status.GetActiveController(), nil
}

// maybeRejoin handles the error that has stopped the node. With auto-join, it sets an unusable directory aside and
// returns an error that asks the supervisor for a restart. In all other cases it returns cause.
func (n *Node) maybeRejoin(ctx context.Context, cause error) error {
	var stop *exit.Error
	if !n.cfg.AutoJoin || !errors.As(cause, &stop) || !stop.Unusable {
		return cause
	}
	aside, err := n.setAside(ctx)
	if err != nil {
		n.logger.Warn("the node cannot rejoin the quorum automatically", "error", err)
		return cause
	}
	return exit.Broken("start the node again; it will copy the metadata from the other nodes",
		"moved the files in %s to the subdirectory %s, because: %s", n.cfg.DataDir, aside, stop.Cause)
}

// setAside does what `skiff quorum rejoin` does, if the controller confirms that the quorum works without this node
// and still has a place for it.
func (n *Node) setAside(ctx context.Context) (aside string, err error) {
	plan, err := identity.PlanRejoin(n.cfg.DataDir, time.Now())
	if err != nil {
		return "", err
	}
	defer plan.Close()
	if time.Since(plan.Previous) < autoRejoinInterval {
		return "", fmt.Errorf("the directory was already set aside at %s; check the disk", plan.Previous.Format(time.RFC3339))
	}
	ctx, cancel := context.WithTimeout(ctx, autoRejoinWait)
	defer cancel()
	j := newJoiner(n, &plan.Rejoin)
	for {
		err := j.request(ctx, true)
		if err == nil {
			return plan.Aside, plan.SetAside()
		}
		if !errors.Is(err, errNoController) {
			return "", err
		}
		if !sleep.For(ctx, joinInterval) {
			return "", err
		}
	}
}
