package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// ErrNewerMetadata is returned when a restore would drop metadata that still exists, and Restoration.GoBack is not set.
var ErrNewerMetadata = errors.New("the restore would drop newer metadata")

// refuseIfNewer looks for copies of the metadata that are newer than the snapshot. Going back can delete records, for
// example with an earlier retention.ms. Once a voter has committed the plan, the choice has been made.
func (f *flow) refuseIfNewer(ctx context.Context) error {
	r := f.restore
	if r == nil || !r.Replace || slices.ContainsFunc(f.voters, f.formatted) {
		return nil
	}
	var down []int32
	for b := range r.Image.Brokers() {
		if !slices.Contains(f.brokersRunning, b.ID) {
			down = append(down, b.ID)
		}
	}
	for deadline := time.Now().Add(BrokerWatch); ; {
		last := !time.Now().Before(deadline)
		copies, uptime, err := f.reportedCopies(ctx)
		if err != nil {
			return err
		}
		newer, silent := recovery.Newer(r.Image, slices.Concat(r.Witnesses, copies), f.brokersRunning)
		_, r.notAsked = recovery.Newer(r.Image, slices.Concat(r.Witnesses, copies), down)
		if last && len(silent) > 0 {
			newer = append(newer, "these brokers are running, but do not report their metadata to the new voters: "+recovery.JoinIDs(silent))
		}
		switch {
		case r.GoBack && (!r.DryRun || len(newer) > 0): // only a dry run waits for reports
			r.newer = newer
			return nil
		case len(newer) > 0:
			return fmt.Errorf("%w: the snapshot ends at offset %d; %s", ErrNewerMetadata, r.Image.AppliedOffset(), strings.Join(newer, "; "))
		case len(silent) == 0 && (!f.opts.WatchForBrokers || uptime >= BrokerWatch):
			return nil
		case !sleep.For(ctx, surveyInterval):
			return ctx.Err()
		}
	}
}

// reportedCopies returns the positions of the old members that respond, and of the brokers that report to them or to the
// voters. uptime is that of the node that started last, because a broker may know only that address.
func (f *flow) reportedCopies(ctx context.Context) (copies []recovery.Witness, uptime time.Duration, _ error) {
	uptime = BrokerWatch
	for _, address := range slices.Concat(addressesOf(f.voters), f.oldMembers) {
		node, err := f.nodes.inspect(ctx, address, false)
		if err != nil {
			return nil, 0, inspectFailed(address, err)
		}
		uptime = min(uptime, time.Duration(node.GetUptimeMs())*time.Millisecond)
		if s := node.GetStatus(); recovery.IsOldMember(s, f.plan) && s.GetLineage() != nil {
			lineage, err := fsm.LineageIDFromProto(s.GetLineage())
			if err != nil {
				return nil, 0, inspectFailed(address, err)
			}
			copies = append(copies, recovery.Witness{
				Name: fmt.Sprintf("node %d", s.GetNodeId()), BrokerID: recovery.NoBroker, ClusterID: s.GetPlan().GetClusterId(),
				Lineage: lineage, Committed: recovery.Position{Next: s.GetNextMetadataOffset()},
			})
		}
		for _, b := range node.GetBrokers() {
			w, err := recovery.FromBroker(b)
			if err != nil {
				return nil, 0, inspectFailed(address, err)
			}
			copies = append(copies, w)
		}
	}
	return copies, uptime, nil
}
