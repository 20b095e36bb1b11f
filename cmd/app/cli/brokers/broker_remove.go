package brokers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func brokerRemove(s *session.Session) *cobra.Command {
	req, noWait := &controllerv1.RemoveBrokersRequest{}, false
	cmd := &cobra.Command{
		Use: "remove ID...", Short: "Move all replicas off brokers, and remove them from the cluster",
		Args: session.AtLeastOneArg,
		Long: `Drain brokers, move their replicas to the others, and unregister them. The brokers may be dead.
The command refuses if the others lack room, racks or number, or if a partition has no leader.

The controller does the work, so it goes on if this command ends. Repeat the command to wait again.
It waits without a limit, or exits with 10 after --timeout.

A removed broker exits with 78, and can return only with empty log directories. With TLS, its
certificate is denied unless you pass --keep-certificate.`,
		Example: "  skiff broker remove 4 5 --dry-run\n  skiff broker remove 4 5",
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, arg := range args {
				id, err := session.ParseBroker(arg)
				if err != nil {
					return err
				}
				req.BrokerIds = append(req.BrokerIds, id)
			}
			brokers, err := requestRemoval(s, cmd, req)
			if err != nil || noWait || req.GetValidateOnly() || req.GetCancel() || len(brokers) == 0 {
				return err
			}
			return awaitRemoval(s, cmd, brokers)
		},
	}
	cmd.Flags().BoolVar(&req.KeepCertificate, "keep-certificate", false,
		"do not deny the certificates, so that new brokers can use them")
	cmd.Flags().BoolVar(&req.Cancel, "cancel", false, "end the removal and resume the brokers; running moves finish")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return once the removal is recorded")
	return session.DryRunFlag(cmd, &req.ValidateOnly)
}

// requestRemoval sends the request and prints the plan. It returns the brokers that the request concerns.
func requestRemoval(s *session.Session, cmd *cobra.Command, req *controllerv1.RemoveBrokersRequest) ([]int32, error) {
	var resp *controllerv1.RemoveBrokersResponse
	err := s.WithQuorum(cmd, "remove brokers", func(ctx context.Context, c *client.Client) (err error) {
		req.Context = session.RequestContext("RemoveBrokers")
		resp, err = c.RemoveBrokers(ctx, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, warning := range resp.GetWarnings() {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", human.Printable(warning))
	}
	plan, brokers := inspect.BalancePlanOf(resp.GetPlan()), []int32{}
	skipped, done := "is not registered and has no replicas", "is being removed"
	if req.GetCancel() {
		skipped, done = "is not being removed", "stays in the cluster"
	}
	var lines []string
	if req.GetValidateOnly() {
		lines = append(lines, "dry run: nothing was changed")
	}
	for _, id := range req.GetBrokerIds() {
		if slices.Contains(resp.GetSkipped(), id) {
			lines = append(lines, fmt.Sprintf("broker %d %s; there is nothing to do", id, skipped))
		} else if brokers = append(brokers, id); !req.GetValidateOnly() {
			lines = append(lines, fmt.Sprintf("broker %d %s", id, done))
		}
	}
	if len(brokers) > 0 && !req.GetCancel() {
		lines = append(lines, "plan: "+plan.String())
	}
	value := map[string]any{"brokers": brokers, "plan": plan}
	if !req.GetValidateOnly() {
		plan = inspect.BalancePlan{} // `skiff history` lists the moves as they happen
	}
	return brokers, printPlan(s, cmd, value, plan, lines...)
}

// awaitRemoval waits until the brokers are gone. It retries failed reads, because a removal outlives a failover.
func awaitRemoval(s *session.Session, cmd *cobra.Command, brokers []int32) error {
	limit := session.MaxTimeout
	if cmd.Flags().Changed("timeout") {
		limit = s.Timeout
	}
	s.Timeout = min(s.Timeout, movesRead)
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	progress := output.ProgressOf(cmd.ErrOrStderr())
	defer progress.Clear()
	task := output.Task{Name: "removing"}
	for pause := movesPollMin; ; pause = min(2*pause, movesPollMax) {
		left, err := readRemoval(s, cmd, brokers, &task)
		switch {
		case err != nil:
			task.Detail = err.Error()
		case left == 0:
			progress.Clear()
			return checkRemoved(s, cmd, brokers)
		}
		progress.Update(task)
		if !sleep.For(ctx, pause) {
			return &exit.Error{
				Code: exit.CodeUnhealthy, Cause: "the removal is not done, and continues in the background: " + task.Detail,
				Fix: "`skiff balance status` shows what it waits for; repeat this command to wait again",
			}
		}
	}
}

// readRemoval updates the task, and returns how many of the brokers are still being removed.
func readRemoval(s *session.Session, cmd *cobra.Command, brokers []int32, task *output.Task) (left int, _ error) {
	err := s.WithQuorum(cmd, "read the progress", func(ctx context.Context, c *client.Client) error {
		resp, err := c.DescribeBalance(ctx,
			&controllerv1.DescribeBalanceRequest{Context: session.RequestContext("DescribeBalance")})
		if err != nil {
			return err
		}
		b, replicas := inspect.BalanceOf(resp), int64(0)
		var states []string
		for _, d := range b.Departures {
			if d.Removing && slices.Contains(brokers, d.Broker) {
				left, replicas, states = left+1, replicas+int64(d.Replicas), append(states, d.String())
			}
		}
		task.Total = max(task.Total, replicas)
		task.Done, task.Detail = task.Total-replicas, cmp.Or(strings.Join(b.Problems, "; "),
			b.Waiting, strings.Join(states, "; "))
		return nil
	})
	return left, err
}

// checkRemoved distinguishes a finished removal from a cancelled one. A dry run skips only the brokers that are gone.
func checkRemoved(s *session.Session, cmd *cobra.Command, brokers []int32) error {
	var resp *controllerv1.RemoveBrokersResponse
	err := s.WithQuorum(cmd, "check the removal", func(ctx context.Context, c *client.Client) (err error) {
		resp, err = c.RemoveBrokers(ctx, &controllerv1.RemoveBrokersRequest{
			Context: session.RequestContext("RemoveBrokers"), BrokerIds: brokers, KeepCertificate: true, ValidateOnly: true,
		})
		return err
	})
	if err != nil {
		return err
	}
	for _, id := range brokers {
		if !slices.Contains(resp.GetSkipped(), id) {
			return exit.Failed(fmt.Sprintf("skiff explain broker %d", id),
				"broker %d is in the cluster: its removal was cancelled, or a new broker has its id", id)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d was removed\n", id)
	}
	return nil
}
