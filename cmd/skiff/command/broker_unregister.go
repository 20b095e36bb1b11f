package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func (f *finder) brokerUnregister() *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: "unregister ID", Short: "Remove a broker from the cluster", Args: oneArg,
		Long: `Remove a broker's registration. The broker leaves all ISRs and stops leading partitions, but stays
in their replica lists.

Move its replicas first with "skiff reassign plan --exclude-broker ID". Then stop the process,
because a running broker registers again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseBroker(args[0])
			if err != nil {
				return err
			}
			return f.mutate(cmd, dryRun, mutation{verb: "unregister", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.UnregisterBroker(ctx, &controllerv1.UnregisterBrokerRequest{Context: requestContext("UnregisterBroker"), BrokerId: id, ValidateOnly: dryRun})
				return outcome{items: []itemOutcome{item(fmt.Sprintf("broker %d", id), resp.GetError())}, dryRun: resp.GetRehearsal()}, err
			}})
		},
	}
	return dryRunFlag(cmd, &dryRun)
}
