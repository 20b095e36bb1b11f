package brokers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func brokerDrain(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_DRAINED, &cobra.Command{
		Use: "drain ID", Short: "Move partition leadership away from a broker",
		Long: `Move partition leadership away from a broker. The broker keeps replicating and stays in its ISRs,
but gets no new replicas. It leads a partition only if no other replica can.

The broker stays drained, even after a restart, until you run "skiff broker resume ID". To move its
replicas too, use "skiff broker remove ID". If you have fenced the broker, resume
it first.`,
	})
}

func brokerFence(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_FENCED, &cobra.Command{
		Use: "fence ID", Short: "Take a broker out of service without stopping its process",
		Long: `Take a broker out of service. It leaves its ISRs and stops leading partitions. Partitions with no
other in-sync replica go offline.

The broker stays fenced, even after a restart, until you run "skiff broker resume ID".`,
	})
}

func brokerResume(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, &cobra.Command{
		Use: "resume ID", Short: "Return a drained or fenced broker to service",
		Long: `Return a drained or fenced broker to service. A fenced broker first has to catch up. Leadership
returns at the next automatic rebalance, or at once with "skiff elect --preferred".`,
	})
}

// holdCommand completes a command that sets or clears a broker's hold.
func holdCommand(s *session.Session, hold metadatav1.BrokerHold, cmd *cobra.Command) *cobra.Command {
	dryRun := false
	cmd.Args = session.OneArg
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := session.ParseBroker(args[0])
		if err != nil {
			return err
		}
		return s.Mutate(cmd, dryRun, session.Mutation{Verb: cmd.Name(), Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			resp, err := c.HoldBroker(ctx, &controllerv1.HoldBrokerRequest{Context: session.RequestContext("HoldBroker"), BrokerId: id, Hold: hold, ValidateOnly: dryRun})
			if err == nil {
				noteHold(cmd, id, resp)
			}
			return session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("broker %d", id), resp.GetError())}, DryRun: resp.GetDryRun()}, err
		}})
	}
	return session.DryRunFlag(cmd, &dryRun)
}

// noteHold prints a note if draining, fencing or resuming changed nothing, or if the broker still leads partitions.
func noteHold(cmd *cobra.Command, id int32, resp *controllerv1.HoldBrokerResponse) {
	if resp.GetAlready() {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d is already in that state; nothing was changed\n", id)
	}
	if n := resp.GetRemainingLeaders(); n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d still leads %d partitions that have no other in-sync replica; see `skiff broker describe %d`\n", id, n, id)
	}
}
