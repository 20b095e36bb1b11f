package session

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// SecurityClient manages ACLs and users. The quorum's client implements it, and so does [viabroker.Client].
type SecurityClient interface {
	CreateAcls(context.Context, *controllerv1.CreateAclsRequest) (*controllerv1.CreateAclsResponse, error)
	DeleteAcls(context.Context, *controllerv1.DeleteAclsRequest) (*controllerv1.DeleteAclsResponse, error)
	AlterScramCredentials(context.Context, *controllerv1.AlterScramCredentialsRequest) (*controllerv1.AlterScramCredentialsResponse, error)
}

// MutateSecurity is like mutate, but also works with only --bootstrap-server. A dry run always needs the quorum.
func (s *Session) MutateSecurity(cmd *cobra.Command, dryRun bool, verb string, send func(context.Context, SecurityClient) (Outcome, error)) error {
	if dryRun || !s.OnlyBrokers() {
		return s.Mutate(cmd, dryRun, Mutation{Verb: verb, Send: func(ctx context.Context, c *client.Client, _ bool) (Outcome, error) { return send(ctx, c) }})
	}
	return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
		out, err := send(ctx, viabroker.Client{Kafka: admin.Kafka})
		if err != nil {
			return err
		}
		return s.printOutcome(cmd, false, verb, out)
	})
}

// RunAnywhere is like run, but calls ask if only brokers were specified.
func (r Query[Q, A]) RunAnywhere(s *Session, cmd *cobra.Command, req Q, ask func(viabroker.Client, context.Context, Q) (A, error)) (resp A, err error) {
	if s.AsOf != "" || !s.OnlyBrokers() {
		return r.Run(s, cmd, req)
	}
	err = s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
		return admin.ReadCurrent(ctx, func() error {
			resp, err = ask(viabroker.Client{Kafka: admin.Kafka}, ctx, req)
			return err
		})
	})
	return resp, err
}
