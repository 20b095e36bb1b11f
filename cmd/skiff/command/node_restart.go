package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/localcluster"
)

// awaitRestarted waits until the brokers among the nodes are back in all their ISRs, so that it is safe to restart the
// next one. A timeout is only a warning: the restart has succeeded, and the cause may be another node that is down.
func (f *nodeFlags) awaitRestarted(cmd *cobra.Command, nodes []localcluster.Node) error {
	cluster, err := localcluster.ReadState(f.data)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.wait)
	defer cancel()
	target := localFinder(f.data, f.wait)
	for _, spec := range cluster.Nodes {
		restarted := slices.ContainsFunc(nodes, func(n localcluster.Node) bool { return n.Name == spec.Name })
		if !restarted || spec.Role != localcluster.Broker {
			continue
		}
		if err := target.awaitInSync(ctx, spec); err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is not in sync after %s: %v; see `skiff explain broker %d`\n", spec.Name, f.wait, err, spec.ID)
		}
	}
	return nil
}

// awaitInSync polls until checkInSync succeeds. On a timeout it returns the last reason that it found.
func (f *finder) awaitInSync(ctx context.Context, spec localcluster.Spec) error {
	ticker := time.NewTicker(nodePoll)
	defer ticker.Stop()
	reason := f.checkInSync(ctx, spec)
	for reason != nil {
		select {
		case <-ctx.Done():
			return reason
		case <-ticker.C:
		}
		if err := f.checkInSync(ctx, spec); ctx.Err() == nil {
			reason = err
		}
	}
	return nil
}

// checkInSync returns nil if the broker is ready and in all its ISRs. It queries the process first, because the
// metadata may still show the ISRs of the previous process.
func (f *finder) checkInSync(ctx context.Context, spec localcluster.Spec) error {
	status, err := localcluster.FetchStatus(ctx, spec)
	if err != nil {
		return err
	}
	if !status.Ready {
		return errors.New(status.NotReadyReason)
	}
	img, err := f.imageAt(ctx, "")
	if err != nil {
		return err
	}
	return brokerd.CheckInSync(img, spec.ID)
}
