package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func (f *finder) brokerDrain() *cobra.Command {
	return f.holdCommand(metadatav1.BrokerHold_BROKER_HOLD_DRAINED, &cobra.Command{
		Use: "drain ID", Short: "Move a broker's leaderships to others, and keep them away",
		Long: `The broker goes on following and stays in its ISRs. It leads only what nobody else can, and gets no new replicas, until
skiff broker resume ID, also when its process starts again. To empty it, move its replicas as well, with
skiff reassign plan --exclude-broker ID. A broker that is kept fenced has to be resumed first, for it would serve again.`,
	})
}

func (f *finder) brokerFence() *cobra.Command {
	return f.holdCommand(metadatav1.BrokerHold_BROKER_HOLD_FENCED, &cobra.Command{
		Use: "fence ID", Short: "Keep a broker from serving, although its process may run",
		Long: `The broker leaves its ISRs and leads nothing: partitions that only it has are without a leader. It stays fenced until
skiff broker resume ID, also when its process starts again.`,
	})
}

func (f *finder) brokerResume() *cobra.Command {
	return f.holdCommand(metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, &cobra.Command{
		Use: "resume ID", Short: "End the drain or the fence of a broker",
		Long: `A broker that was drained gets its leaderships back with the next balancing, or at once with skiff elect --preferred.
One that was fenced serves again when it has caught up.`,
	})
}

// holdCommand asks for a hold, or for its end.
func (f *finder) holdCommand(hold metadatav1.BrokerHold, cmd *cobra.Command) *cobra.Command {
	dryRun := false
	cmd.Args = one
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := parseBroker(args[0])
		if err != nil {
			return err
		}
		return f.mutate(cmd, dryRun, mutation{verb: cmd.Name(), ask: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
			answer, err := c.HoldBroker(ctx, &controllerv1.HoldBrokerRequest{Context: operator("HoldBroker"), BrokerId: id, Hold: hold, ValidateOnly: dryRun})
			if err == nil {
				noteHold(cmd, id, answer)
			}
			return outcome{items: []itemOutcome{item(fmt.Sprintf("broker %d", id), answer.GetError())}, rehearsal: answer.GetRehearsal()}, err
		}})
	}
	return dryRunFlag(cmd, &dryRun)
}

// noteHold says what the items do not.
func noteHold(cmd *cobra.Command, id int32, answer *controllerv1.HoldBrokerResponse) {
	if answer.GetAlready() {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d was so already; nothing is changed\n", id)
	}
	if n := answer.GetRemainingLeaders(); n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d leads %d partitions that nobody else can lead: no other replica is in their ISRs; `skiff broker describe %d` lists them\n", id, n, id)
	}
}

// brokerHold words what an operator keeps a broker from.
func brokerHold(b *fsm.Broker) string {
	switch {
	case b.Drained():
		return "drained"
	case b.HeldFenced():
		return "fenced"
	}
	return ""
}
