package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// reportAgeMax is how long a position report shows that its broker is running. Brokers send one every second.
const reportAgeMax = 10 * time.Second

// examineWithoutController adds the brokers to the report of a quorum without an active controller. They matter then,
// because a recovery needs their copies of the metadata.
func examineWithoutController(ctx context.Context, c *inspect.Cluster, status Quorum, r *Report) {
	ctx, cancel := context.WithTimeout(ctx, c.Config().Timeout/3) // a frozen node never sends its metadata
	defer cancel()
	waiting, err := status.waitingBrokers(ctx, c.QuorumClient())
	switch {
	case len(waiting) > 0:
		r.State = append(r.State,
			"these brokers have a copy of the metadata and are waiting for a controller: "+inspect.IDs(waiting))
	case err != nil:
		r.State = append(r.State, "cannot read which brokers are waiting for a controller: "+client.Reason(err))
	}
	known := status.Reference()
	if known == nil {
		allEmpty := !slices.ContainsFunc(status.Nodes, func(n inspect.Node) bool { return n.Silent() || n.State == inspect.NodePrepared })
		if allEmpty && len(waiting) > 0 {
			// It advises an init.
			r.Problems = slices.DeleteFunc(r.Problems, func(p *Finding) bool { return p.Kind == finding.NotReady })
			r.Problems = byCause(append(r.Problems, finding.New(finding.NoMajority,
				next("%s; otherwise keep the brokers running and follow %s", mountFix, recoveryPage),
				"the quorum nodes have lost their disks: they are empty, but brokers of an existing cluster connect to them")))
		}
		r.State = append(r.State, "the brokers' ports were not checked, because no node has returned their addresses")
		return
	}
	brokers, err := fetchBrokers(ctx, c, status)
	if err != nil {
		r.State = append(r.State, fmt.Sprintf("the brokers' ports were not checked: %v", err))
		return
	}
	open := 0
	for _, b := range brokers.brokers {
		if b.dialError == nil {
			open++
		}
	}
	r.add(brokers.causesWithoutController(waiting)...)
	r.State = append(r.State, fmt.Sprintf("%d of %d brokers accept connections; the list is from node %d and may be outdated", open, len(brokers.brokers), known.ID))
}

// causesWithoutController is like causes. No broker is fenced now, so one that neither responds nor reports is down.
func (s *brokerSurvey) causesWithoutController(waiting []int32) []*Finding {
	var list []*Finding
	for _, b := range s.brokers {
		p := cmp.Or(b.expiredCertificate(s.now), b.certificateProblem(), b.brokenDirectory())
		if p == nil && b.dialError != nil && !slices.Contains(waiting, b.ID) && b.current() == nil {
			p = finding.New(finding.NodeDown, b.startFix(), "%s does not answer: %v", b.name(), b.dialError)
		}
		list = append(list, cmp.Or(p, b.fullDirectory(s.image), s.listenerProblem(b)).Of(b.ID))
	}
	return s.withLinks(list)
}

// waitingBrokers returns the sorted ids of the brokers that have recently reported their position to a reachable node.
// If a node fails, it returns that error and the brokers of the other nodes.
func (s Quorum) waitingBrokers(ctx context.Context, c *client.Client) (brokers []int32, failed error) {
	counts := func(p *quorumv1.BrokerPosition) bool {
		return p.GetAgeMs() <= reportAgeMax.Milliseconds() && (s.ClusterID == "" || s.ClusterID == p.GetClusterId())
	}
	for _, n := range s.Nodes {
		if n.Silent() {
			continue
		}
		positions, err := c.BrokerPositions(ctx, n.Address)
		failed = cmp.Or(failed, err)
		for _, p := range positions {
			if counts(p) {
				brokers = append(brokers, p.GetBrokerId())
			}
		}
	}
	slices.Sort(brokers)
	return slices.Compact(brokers), failed
}
