package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

const (
	// BrokerWatch is how long a node must have been running before Init concludes that no broker is looking for it.
	// Brokers reconnect and report about once a second.
	BrokerWatch = 3 * time.Second
	// brokerRecent is how long Init refuses after a broker last looked for its quorum on a voter.
	brokerRecent = time.Minute
)

// refuseIfBrokersWait refuses to create a cluster on nodes that brokers expect to hold an existing one. That happens
// when all quorum disks are lost and a deployment job runs init again. New brokers have no metadata and do not report.
// While the other voters still work, brokers do not look for a quorum, but those voters connect to the empty node.
func (f *flow) refuseIfBrokersWait(ctx context.Context) error {
	if f.restore != nil || f.opts.NewCluster || slices.ContainsFunc(f.voters, f.formatted) {
		return nil
	}
	if err := refuseReports(f.voters[0], f.opts.KnownBrokers); err != nil {
		return err
	}
	for {
		var uptime time.Duration
		var wiped error
		for _, v := range f.voters {
			node, err := f.nodes.inspect(ctx, v.Address, false)
			if err != nil {
				return fmt.Errorf("inspect node %d at %s: %w; repeat the command to resume", v.NodeID, v.Address, err)
			}
			if err := refuseReports(v, node.GetBrokers()); err != nil {
				return err
			}
			if node.GetStatus().GetWiped() {
				wiped = exit.Refused("nothing was changed. Run `skiff doctor` with the addresses of all quorum nodes; to give that cluster up, run `skiff quorum init --new-cluster`",
					"node %d at %s has lost its disk: members of an existing quorum are connecting to it", v.NodeID, v.Address)
			}
			uptime = max(uptime, time.Duration(node.GetUptimeMs())*time.Millisecond)
		}
		if !f.opts.WatchForBrokers || uptime >= BrokerWatch {
			return wiped
		}
		if !sleep.For(ctx, BrokerWatch-uptime) {
			return ctx.Err()
		}
	}
}

func refuseReports(at Voter, reports []*quorumv1.BrokerPosition) error {
	var ids []int32
	cluster := ""
	for _, b := range reports {
		if b.GetAgeMs() < brokerRecent.Milliseconds() && (cluster == "" || cluster == b.GetClusterId()) {
			ids, cluster = append(ids, b.GetBrokerId()), b.GetClusterId()
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return exit.Refused("nothing was changed. To get that cluster back, run `skiff quorum recover --dry-run` with these voters; to give it up, run `skiff quorum init --new-cluster`",
		"brokers of the existing cluster %s are looking for their quorum at %s (broker ids: %s)", cluster, at.Address, recovery.JoinIDs(ids))
}
