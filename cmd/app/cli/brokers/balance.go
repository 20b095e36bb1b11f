package brokers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// BalanceCommand returns `skiff balance`.
func BalanceCommand() *cobra.Command {
	cmd := session.ParentCommand("balance", "Show and apply the moves that the balancer suggests")
	s := session.New(cmd)
	cmd.AddCommand(balanceStatus(s), balanceApply(s))
	return cmd
}

func balanceStatus(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the balancer's mode, its plan with reasons, and what it waits for", Args: session.NoArgs,
		Example: "  skiff balance status\n  skiff config set cluster balance.mode=auto",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var b inspect.Balance
			err := s.WithQuorum(cmd, "describe the balancer", func(ctx context.Context, c *client.Client) error {
				resp, err := c.DescribeBalance(ctx,
					&controllerv1.DescribeBalanceRequest{Context: session.RequestContext("DescribeBalance"), Fresh: true})
				b = inspect.BalanceOf(resp)
				return err
			})
			if err != nil {
				return err
			}
			lines := []string{"mode:     " + b.Mode, "running:  " + human.Count(int(b.Running), "reassignment")}
			if b.Waiting != "" {
				lines = append(lines, "waiting:  "+b.Waiting)
			}
			for _, d := range b.Departures {
				lines = append(lines, "emptying: "+d.String())
			}
			for _, problem := range b.Problems {
				lines = append(lines, "stuck:    "+problem)
			}
			return printPlan(s, cmd, b, b.Plan, append(lines, "plan:     "+b.Plan.String())...)
		},
	}
}

func balanceApply(s *session.Session) *cobra.Command {
	var dryRun bool
	return session.DryRunFlag(&cobra.Command{
		Use: "apply", Short: "Start the moves that the balancer suggests", Args: session.NoArgs,
		Long: `Start the moves that "skiff balance status" shows, in any balance.mode. The brokers copy a few
replicas at a time; "skiff reassign list --wait" follows them.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var resp *controllerv1.ApplyBalanceResponse
			err := s.WithQuorum(cmd, "apply the plan", func(ctx context.Context, c *client.Client) (err error) {
				resp, err = c.ApplyBalance(ctx,
					&controllerv1.ApplyBalanceRequest{Context: session.RequestContext("ApplyBalance"), ValidateOnly: dryRun})
				return err
			})
			if err != nil {
				return err
			}
			if n := resp.GetRemaining(); n > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "%s cannot start yet; repeat the command later\n", human.Count(int(n), "other move"))
			}
			plan, verb := inspect.BalancePlanOf(resp.GetStarted()), "started "
			if dryRun {
				verb = "dry run: would start "
			}
			return printPlan(s, cmd, plan, plan, verb+plan.String())
		},
	}, &dryRun)
}

// printPlan prints value as JSON or YAML, or else the lines and a table of the plan.
func printPlan(s *session.Session, cmd *cobra.Command, value any, plan inspect.BalancePlan, lines ...string) error {
	table := output.Rows{Head: []string{"topic", "partition", "from", "to", "size", "because"}, Below: []string{"because"}}
	for _, m := range plan.Moves {
		table.Add(m.Topic, m.Partition, session.IDs(m.From), session.IDs(m.To), human.Bytes(m.Bytes), m.Reason)
	}
	if s.Format.IsTable() {
		if len(plan.Moves) < int(plan.NumMoves) {
			lines = append(lines, fmt.Sprintf("the first %d moves:", len(plan.Moves)))
		}
		for _, line := range lines {
			fmt.Fprintln(cmd.OutOrStdout(), human.Printable(line))
		}
		if len(plan.Moves) == 0 {
			return nil
		}
	}
	return output.Print(cmd.OutOrStdout(), s.Format, value, table)
}
