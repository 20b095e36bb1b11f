package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// waitLogInterval is how often a container logs that it is still waiting for the quorum.
const waitLogInterval = 10 * time.Second

// QuorumTLS loads the certificate with which a container connects to the quorum. It returns nil for plaintext.
func QuorumTLS(c *env.Container) (*tlsfiles.Store, error) {
	settings := c.Nodes()[0].ControllerTLS
	if settings == nil {
		return nil, nil
	}
	return daemon.OpenTLS(*settings, nil)
}

// awaitOwnNames waits up to waitLogInterval until the host names of the listeners resolve. An engine can register a
// name just after it has started the container, which the slow start of a JVM hides.
// The node reports a name that is still unknown.
func (c *Container) awaitOwnNames(ctx context.Context, lookup config.LookupFunc) {
	ctx, cancel := context.WithTimeout(ctx, waitLogInterval)
	defer cancel()
	var listeners []config.Listener
	if c.Config.Quorum != nil {
		listeners = append(listeners, c.Config.Quorum.Listener)
	}
	if c.Config.Broker != nil {
		listeners = append(listeners, c.Config.Broker.Listeners...)
	}
	for _, l := range listeners {
		for l.Host != "" {
			attempt, stop := context.WithTimeout(ctx, 2*time.Second) // the query can be lost
			_, err := lookup(attempt, l.Host)
			if stop(); err == nil || !sleep.For(ctx, time.Second/2) {
				break
			}
		}
	}
}

// returningBroker identifies this container's broker if it already belongs to the configured cluster.
// Otherwise it returns nil.
func (c *Container) returningBroker() *quorumv1.BrokerPosition {
	if c.Config.Broker == nil {
		return nil
	}
	stored := logdir.StoredClusterID(c.Config.Broker.LogDirs)
	if stored == "" || c.Config.ClusterID != "" && c.Config.ClusterID != stored {
		return nil
	}
	return &quorumv1.BrokerPosition{BrokerId: c.Config.Broker.NodeID, ClusterId: stored}
}

// maybeInitialise runs init if this node is the voter with the lowest id.
//
// It runs at every start, so that an interrupted init completes. This is safe: init needs a response from every voter
// and changes nothing if one of them belongs to an existing quorum.
// A node that lost its volume therefore cannot start a second cluster.
func (c *Container) maybeInitialise(ctx context.Context, returning *quorumv1.BrokerPosition) {
	var voters []bootstrap.Voter
	for _, id := range slices.Sorted(maps.Keys(c.Config.Voters)) {
		voters = append(voters, bootstrap.Voter{NodeID: id, Address: c.Config.Voters[id]})
	}
	if len(voters) == 0 {
		c.Logger.Info("no voters configured",
			"fix", "to create a new quorum, set controller.quorum.voters or run `skiff quorum init`")
		return
	}
	if c.NoInit || voters[0].NodeID != c.Config.Quorum.NodeID {
		return
	}
	if localcluster.AwaitHealth(ctx, c.Config.Quorum.Node, "/livez") != nil {
		return // the container is stopping
	}
	// If all voters have lost their volumes, only brokers show that the cluster exists. A new single-node cluster does
	// not wait for them, because test suites start one for each test.
	options := bootstrap.Options{ClusterID: c.Config.ClusterID, TLS: c.quorumTLS, WatchForBrokers: len(voters) > 1 || c.Config.Broker == nil}
	if returning != nil {
		options.KnownBrokers = append(options.KnownBrokers, returning)
	}
	for !c.tryInitialise(ctx, voters, options) {
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
}

// tryInitialise runs init once. It returns false if a retry can help.
func (c *Container) tryInitialise(ctx context.Context, voters []bootstrap.Voter, options bootstrap.Options) (done bool) {
	attempt, cancel := context.WithTimeout(ctx, waitLogInterval)
	defer cancel()
	result, err := bootstrap.Init(attempt, voters, options)
	var refused *exit.Error
	switch {
	case ctx.Err() != nil || result.AlreadyInitialised:
	case errors.As(err, &refused):
		c.Logger.Warn("quorum initialisation skipped", "reason", refused.Cause, "fix", refused.Fix)
	case err != nil:
		c.Logger.Warn("could not confirm that all voters are initialised, retrying", "error", err,
			"fix", "a new quorum needs all voters, not a majority: start them together, without a depends_on that waits for a broker, or remove unused ones from controller.quorum.voters")
		return false
	default:
		c.Logger.Info("quorum initialised", "cluster_id", result.ClusterID, "voters", len(voters))
		daemon.LogWarnings(ctx, c.Logger, result.Warnings)
	}
	return true
}

// awaitQuorum returns when a new broker may start: a controller is active, its cluster id is right, and Prepare has
// run.
func (c *Container) awaitQuorum(ctx context.Context) error {
	servers := c.Config.Nodes()[0].BootstrapServers
	quorum, err := client.New(client.Config{Controllers: servers, TLS: c.quorumTLS})
	if err != nil {
		return err
	}
	defer quorum.Close()
	for {
		attempt, cancel := context.WithTimeout(ctx, waitLogInterval)
		_, err := quorum.ActiveStatus(attempt)
		timedOut := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil {
			break
		}
		if !timedOut {
			return fmt.Errorf("find the active controller: %w", err)
		}
		c.Logger.Warn("waiting for an active controller", "address", strings.Join(servers, ","), "error", err)
	}
	if want := c.Config.ClusterID; want != "" && want != quorum.ClusterID() {
		return &exit.Error{
			Code: exit.CodeRefused, Cause: fmt.Sprintf("the configured cluster id is %s, but the quorum belongs to cluster %s",
				want, quorum.ClusterID()),
			Fix: "correct or remove CLUSTER_ID, or check the volume and the quorum's addresses",
		}
	}
	if err := c.Prepare(ctx, quorum); err != nil {
		return err
	}
	return c.awaitVoter(ctx)
}

// awaitVoter waits until a static voter that joins by itself is ready. Until then the new broker's port stays closed,
// so that a TCP probe stops a rolling restart from removing the next voter.
func (c *Container) awaitVoter(ctx context.Context) error {
	if c.Config.Broker == nil || c.Config.Quorum == nil || !c.Config.Quorum.AutoJoin || len(c.Config.Voters) < 2 {
		return nil
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, waitLogInterval)
		err := localcluster.AwaitHealth(attempt, c.Config.Quorum.Node, "/readyz")
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		c.Logger.Warn("waiting for this container's quorum node to vote", "error", err)
	}
}

// announce waits until all roles are ready, then calls OnReady.
func (c *Container) announce(ctx context.Context) {
	for _, node := range c.Config.Nodes() {
		if localcluster.AwaitHealth(ctx, node, "/readyz") != nil {
			return // the container is stopping
		}
	}
	c.OnReady()
}
