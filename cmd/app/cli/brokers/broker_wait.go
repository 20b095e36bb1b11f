package brokers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// brokerWaitTimeout is the default --timeout. A broker that was down for long has much to copy.
	brokerWaitTimeout = 10 * time.Minute
	// brokerWaitInterval is the pause between two reads of the metadata, and brokerWaitRead the time limit of one.
	brokerWaitInterval = time.Second
	brokerWaitRead     = 30 * time.Second
)

func brokerWait(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "wait ID", Short: "Wait until a broker is active and back in its ISRs", Args: session.OneArg,
		Long: `Wait until a broker is active and in the ISR of all its partitions. Run it after you have restarted
a broker, before you restart the next one.

Partitions without a leader do not count, nor do replicas that a reassignment is still adding.
The command exits with 10 if --timeout passes first. Here the default of --timeout is 10m.

It needs Describe on the cluster. With only --bootstrap-server, it also needs Describe on all topics of the broker.`,
		Example: "  skiff broker wait 2 --timeout 30m",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := session.ParseBroker(args[0])
			if err != nil {
				return err
			}
			if !cmd.Flags().Changed("timeout") {
				s.Timeout = brokerWaitTimeout
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			broker, err := awaitBroker(ctx, s, id)
			if err != nil {
				return err
			}
			table := output.Rows{Head: []string{"id", "state", "replicas", "out of isr"}}
			table.Add(broker.ID, broker.State, broker.Replicas, broker.OutOfISR)
			return output.Print(cmd.OutOrStdout(), s.Format, broker, table)
		},
	}
}

// awaitBroker returns the broker once it is in sync. It shows its progress. An error of the first read ends the
// command, because the address or the credentials are probably wrong.
//
// It also waits for a new heartbeat, because a machine that was just reset stays in its ISRs until its session ends.
func awaitBroker(ctx context.Context, s *session.Session, id int32) (none inspect.Broker, _ error) {
	progress := output.ProgressOf(s.Stderr)
	defer progress.Clear()
	obstacle, firstHeardMs := "", int64(0)
	for {
		r, err := readReadiness(ctx, s, id)
		if err != nil && obstacle == "" {
			return none, err
		}
		if err == nil {
			firstHeardMs = cmp.Or(firstHeardMs, r.HeardMs)
			if r.Obstacle == nil && r.HeardMs > 0 && r.HeardMs != firstHeardMs {
				return r.Broker, nil
			}
			err = cmp.Or(r.Obstacle, errNoHeartbeat)
		}
		if ctx.Err() == nil || obstacle == "" {
			obstacle = err.Error()
			task := output.Task{Name: "waiting", Detail: obstacle}
			if b := r.Broker; b.Replicas > 0 {
				task.Done, task.Total, task.Unit = int64(b.Replicas-b.OutOfISR), int64(b.Replicas), "replicas in sync"
			}
			progress.Update(task)
		}
		if !sleep.For(ctx, brokerWaitInterval) {
			return none, &exit.Error{
				Code: exit.CodeUnhealthy, Cause: fmt.Sprintf("broker %d is not in sync after %s: %s", id, s.Timeout, obstacle),
				Fix: "do not restart another broker; run `skiff doctor` to find the cause",
			}
		}
	}
}

var errNoHeartbeat = errors.New("the broker has not sent its next heartbeat")

// readReadiness checks the broker once, in the quorum's metadata if the command has its addresses.
func readReadiness(ctx context.Context, s *session.Session, id int32) (r inspect.Readiness, _ error) {
	ctx, cancel := context.WithTimeout(ctx, brokerWaitRead)
	defer cancel()
	if len(s.KnownControllers()) == 0 {
		return session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[inspect.Readiness], error) { return c.ServedReadiness(ctx, id) })
	}
	img, heardMs, err := confirmedImage(ctx, s, id)
	if errors.Is(err, inspect.ErrNoController) {
		return inspect.Readiness{Obstacle: err}, nil
	} else if err != nil {
		return r, err
	}
	if b, ok := img.Broker(id); ok {
		r.Broker = inspect.BrokerOf(img, b).Broker
	}
	r.Obstacle, r.HeardMs = brokerd.CheckInSync(img, id), heardMs
	return r, nil
}

// confirmedImage returns metadata that is as new as the active controller's. Without a controller a dead broker is
// never fenced, so older metadata proves nothing.
// heardMs is the time of the broker's last heartbeat, if it is positive.
func confirmedImage(ctx context.Context, s *session.Session, id int32) (_ *fsm.Image, heardMs int64, _ error) {
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer c.Close()
	statusCtx, cancelStatus := inspect.WithCatchUpTimeout(ctx, s.Timeout)
	defer cancelStatus()
	status, err := c.ActiveStatus(statusCtx)
	if err != nil && statusCtx.Err() != nil {
		return nil, 0, inspect.ErrNoController
	} else if err != nil {
		return nil, 0, advice.QuorumError("read the metadata", err)
	}
	img, err := c.PublicImage(ctx, c.ActiveController(), nil)
	if img == nil || img.NextOffset() < status.GetNextMetadataOffset() {
		return nil, 0, advice.QuorumError("read the metadata", errors.Join(err, ctx.Err()))
	}
	for _, o := range status.GetObservers() {
		if o.GetBrokerId() == id {
			heardMs = o.GetHeardMs()
		}
	}
	return img, heardMs, nil
}
