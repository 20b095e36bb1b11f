package daemon

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/principal"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// checkTimeout bounds each check of a configuration against DNS or the quorum.
const checkTimeout = 3 * time.Second

// CheckQuorum contacts each quorum address of a broker's configuration. It returns two lists of warnings: one for each
// address at which no quorum node responds, and one if the broker uses the id of a quorum node.
func CheckQuorum(ctx context.Context, cfg *config.Broker) (unreachable, conflicts []string) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	store, err := OpenControllerTLS(cfg.Node, principal.Broker, nil)
	if err != nil {
		return []string{err.Error()}, nil
	}
	c, err := client.New(client.Config{Controllers: cfg.BootstrapServers, TLS: store})
	if err != nil {
		return []string{err.Error()}, nil
	}
	defer c.Close()
	unreachable, conflicts = make([]string, len(cfg.BootstrapServers)), make([]string, len(cfg.BootstrapServers))
	hasOurID := func(v *quorumv1.Voter) bool { return v.GetNodeId() == cfg.NodeID }
	var requests sync.WaitGroup
	for i, address := range cfg.BootstrapServers {
		requests.Go(func() {
			switch status, err := c.QuorumStatus(ctx, address); {
			case err != nil:
				unreachable[i] = fmt.Sprintf("cannot reach a quorum node at %s (%s); start it, or correct controller.quorum.bootstrap.servers", address, client.Reason(err))
			case os.Getenv(config.CombinedVariable) != "":
				// Both roles of a container share one id, as in Kafka's combined mode.
			case status.GetNodeId() == cfg.NodeID || slices.ContainsFunc(status.GetVoters(), hasOurID):
				conflicts[i] = fmt.Sprintf("node.id=%d is also the id of a quorum node, which makes logs and per-node configs ambiguous; give new brokers ids of their own", cfg.NodeID)
			}
		})
	}
	requests.Wait()
	empty := func(warning string) bool { return warning == "" }
	return slices.DeleteFunc(unreachable, empty), slices.Compact(slices.DeleteFunc(conflicts, empty))
}

// CheckAddresses runs the address check of a configuration with the system's resolver.
func CheckAddresses(ctx context.Context, check func(context.Context, config.LookupFunc) []string) []string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return check(ctx, net.DefaultResolver.LookupHost)
}

// LogWarnings logs the warnings about a configuration. It logs nothing once ctx is done, because a check that was
// interrupted by the shutdown reports false failures.
func LogWarnings(ctx context.Context, logger hclog.Logger, warnings []string) {
	if ctx.Err() != nil {
		return
	}
	for _, warning := range warnings {
		logger.Warn("check the configuration", "reason", warning)
	}
}
