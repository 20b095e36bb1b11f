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
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
)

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
	j := &joiner{node: n, clusterID: n.cfg.ClusterID, addresses: slices.Concat(n.cfg.Bootstrap, slices.Collect(maps.Values(n.cfg.Peers)))}
	if rejoin != nil {
		j.addresses = append(j.addresses, rejoin.Addresses...)
		if j.clusterID == "" {
			j.clusterID = rejoin.ClusterID
		}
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
	resp, err := quorumv1.NewQuorumServiceClient(conn).Join(ctx, &quorumv1.JoinRequest{NodeId: self.NodeID, DirectoryId: self.Directory.Bytes(), DryRun: dryRun})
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
			return "", fmt.Errorf("%s belongs to cluster %s, expected %s; correct controller.quorum.bootstrap.servers", a.address, theirs, cluster)
		}
		cluster = theirs
		if term := a.status.GetTerm(); term > best.status.GetTerm() || term == best.status.GetTerm() && a.status.GetActive() {
			best = a
		}
	}
	switch {
	case best.status == nil:
		return "", fmt.Errorf("%w at %v; run `skiff quorum init` for a new cluster, and `skiff doctor` otherwise", errNoController, j.addresses)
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
