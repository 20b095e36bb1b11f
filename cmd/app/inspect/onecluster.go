package inspect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// identifyTimeout limits the wait for nodes that may be down.
const identifyTimeout = 3 * time.Second

// slowNodeGrace is how long IdentifyCluster waits for the remaining addresses once most of them belong to one cluster.
// A silent host adds this time to every command.
const slowNodeGrace = 200 * time.Millisecond

// IdentifyCluster returns the id of the cluster at the addresses, or "" if no initialised node responds. It fails if
// the addresses lead to two clusters or to two quorums of one cluster. Without this check, a command would use
// whichever responds first, so a mistyped port could delete another cluster's topic
// (docs/internals/design/tools.md#one-cluster).
func IdentifyCluster(ctx context.Context, c *client.Client, addresses []string) (clusterID string, err error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	results := make(chan NodeResponse, len(addresses))
	for _, address := range addresses {
		go func() {
			status, err := c.AnyClusterStatus(ctx, address)
			results <- NodeResponse{Address: address, Status: status, Err: err}
		}()
	}
	var nodes []NodeResponse
	var graceOver <-chan time.Time
	for range addresses {
		var r NodeResponse
		select {
		case r = <-results:
		case <-graceOver:
			return clusterID, nil
		}
		if r.Status.GetState() != quorumv1.NodeState_NODE_STATE_FORMATTED {
			continue // the command itself reports nodes that are down or empty
		}
		for _, other := range nodes {
			if err := checkSameQuorum(other, r); err != nil {
				return "", err
			}
		}
		nodes, clusterID = append(nodes, r), r.Status.GetPlan().GetClusterId()
		if graceOver == nil && coverMajority(nodes, addresses) {
			graceOver = time.After(slowNodeGrace)
		}
	}
	return clusterID, nil
}

// checkSameQuorum returns an error if it matters which of two initialised nodes a command uses.
func checkSameQuorum(a, b NodeResponse) error {
	if a.Address > b.Address {
		a, b = b, a
	}
	switch x, y := a.Status, b.Status; {
	case x.GetPlan().GetClusterId() != y.GetPlan().GetClusterId():
		return &exit.Error{
			Code: exit.CodeRefused,
			Fix:  "pass only the addresses of one cluster with --controllers; `skiff doctor` checks all of them",
			Cause: fmt.Sprintf("the addresses lead to two clusters: %s belongs to cluster %s, and %s to cluster %s; nothing was changed",
				a.Address, x.GetPlan().GetClusterId(), b.Address, y.GetPlan().GetClusterId()),
		}
	case x.GetActive() && y.GetActive() && !proto.Equal(x.GetLineage(), y.GetLineage()):
		return &exit.Error{
			Code: exit.CodeRefused, Fix: "run `skiff doctor`, and pass only the addresses of one quorum with --controllers",
			Cause: fmt.Sprintf("the addresses lead to two quorums: %s and %s are active controllers of different lineages; nothing was changed", a.Address, b.Address),
		}
	}
	return nil
}

// coverMajority reports whether most addresses are those of the nodes, or of voters that the nodes list.
func coverMajority(nodes []NodeResponse, addresses []string) bool {
	covered := map[string]bool{}
	for _, n := range nodes {
		covered[n.Address] = true
		for _, v := range n.Status.GetVoters() {
			covered[v.GetAddress()] = true
		}
	}
	others := slices.DeleteFunc(slices.Clone(addresses), func(address string) bool { return covered[address] })
	return 2*len(others) < len(addresses)
}
