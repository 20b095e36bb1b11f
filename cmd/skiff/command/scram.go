package command

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func scramCommand() *cobra.Command {
	cmd := parentCommand("scram", "Manage SCRAM credentials (stored, but SASL is not supported yet)")
	f := addFinder(cmd)
	cmd.AddCommand(f.scramSet(), f.scramList(), f.scramDelete())
	return cmd
}

// mechanismFlag is the value of --mechanism.
type mechanismFlag fsm.ScramMechanism

// String implements pflag.Value.
func (m *mechanismFlag) String() string { return fsm.ScramMechanism(*m).String() }

// Type implements pflag.Value.
func (*mechanismFlag) Type() string { return "mechanism" }

// Set implements pflag.Value.
func (m *mechanismFlag) Set(text string) error {
	for _, known := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
		if strings.EqualFold(text, known.String()) {
			*m = mechanismFlag(known)
			return nil
		}
	}
	return errors.New("want SCRAM-SHA-256 or SCRAM-SHA-512")
}

func (f *finder) alterScram(cmd *cobra.Command, dryRun bool, req *controllerv1.AlterScramCredentialsRequest) error {
	notEnforced(cmd, "SCRAM credentials")
	return f.mutate(cmd, dryRun, mutation{verb: "alter SCRAM credentials", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		req.Context, req.ValidateOnly = requestContext("AlterUserScramCredentials"), dryRun
		resp, err := c.AlterScramCredentials(ctx, req)
		out := outcome{dryRun: resp.GetRehearsal()}
		for _, r := range resp.GetResults() {
			out.items = append(out.items, item("user "+r.GetName(), r.GetError()))
		}
		return out, err
	}})
}
