package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
)

// errExited is returned when a restarted node has ended with an error that another restart cannot repair.
var errExited = errors.New("exited and stays down")

// awaitRestarted waits until the brokers among the nodes are back in all their ISRs, so that it is safe to restart the
// next one. A timeout is only a warning: the restart has succeeded, and the cause may be another node that is down.
// A broker that exits and stays down is an error.
func (f *nodeFlags) awaitRestarted(cmd *cobra.Command, up *localcluster.Client, nodes []localcluster.Node) error {
	cluster, err := localcluster.ReadState(f.data)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.wait)
	defer cancel()
	target := session.Local(f.data, f.wait)
	for _, spec := range cluster.Nodes {
		restarted := slices.ContainsFunc(nodes, func(n localcluster.Node) bool { return n.Name == spec.Name })
		if !restarted || spec.Role != localcluster.Broker {
			continue
		}
		err := awaitInSync(ctx, target, spec, up)
		if errors.Is(err, errExited) {
			return exit.Failed("repair the cause, and restart it again", "%w", err)
		}
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is not in sync after %s: %v; see `skiff explain broker %d`\n", spec.Name, f.wait, err, spec.ID)
		}
	}
	return nil
}

// awaitInSync polls until checkInSync succeeds. On a timeout it returns the last reason that it found.
func awaitInSync(ctx context.Context, s *session.Session, spec localcluster.Spec, up *localcluster.Client) error {
	ticker := time.NewTicker(voters.NodePoll)
	defer ticker.Stop()
	reason := checkInSync(ctx, s, spec)
	for reason != nil {
		select {
		case <-ctx.Done():
			return reason
		case <-ticker.C:
		}
		nodes, err := up.List(ctx)
		for _, n := range nodes {
			if n.Name == spec.Name && n.ExitCause != "" {
				return fmt.Errorf("%s %w: %s", n.Name, errExited, n.ExitCause)
			}
		}
		if err == nil {
			err = checkInSync(ctx, s, spec)
		}
		if ctx.Err() == nil {
			reason = err
		}
	}
	return nil
}

// checkInSync returns nil if the broker is ready and in all its ISRs. It queries the process first, because the
// metadata may still show the ISRs of the previous process.
func checkInSync(ctx context.Context, s *session.Session, spec localcluster.Spec) error {
	status, err := localcluster.FetchStatus(ctx, spec)
	if err != nil {
		return err
	}
	if !status.Ready {
		return errors.New(status.NotReadyReason)
	}
	img, err := s.ImageAt(ctx, "")
	if err != nil {
		return err
	}
	return brokerd.CheckInSync(img, spec.ID)
}
