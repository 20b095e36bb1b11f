package brokers

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func brokerUnregister(s *session.Session) *cobra.Command {
	var dryRun, keepCertificate bool
	cmd := &cobra.Command{
		Use: "unregister ID", Short: "Delete a stopped broker's registration, and leave its replicas assigned", Args: session.OneArg,
		Long: `Remove a broker's registration. The broker leaves all ISRs and stops leading partitions, but stays
in their replica lists.

The command refuses a running broker. To take a broker out of the cluster for good, use
"skiff broker remove", which moves its replicas first.

With TLS, the command also denies the broker's certificate. Pass --keep-certificate if the broker
will return, for example with an empty disk.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := session.ParseBroker(args[0])
			if err != nil {
				return err
			}
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "unregister", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.UnregisterBroker(ctx, &controllerv1.UnregisterBrokerRequest{
					Context: session.RequestContext("UnregisterBroker"), BrokerId: id, ValidateOnly: dryRun, KeepCertificate: keepCertificate,
				})
				out := session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("broker %d", id), resp.GetError())}, DryRun: resp.GetDryRun()}
				if warning := resp.GetWarning(); warning != "" {
					out.Notes = append(out.Notes, "warning: "+human.Printable(warning))
				}
				if name := human.Printable(resp.GetDenied()); name != "" && !dryRun {
					out.Notes = append(out.Notes, fmt.Sprintf("the certificates of %[1]s are denied; `skiff pki allow %[1]s` undoes that", name))
				}
				return out, err
			}})
		},
	}
	cmd.Flags().BoolVar(&keepCertificate, "keep-certificate", false, "do not deny the broker's certificate, so that it can register again")
	return session.DryRunFlag(cmd, &dryRun)
}
