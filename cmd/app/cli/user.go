package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func userCommand() *cobra.Command {
	cmd := parentCommand("user", "Manage the users that log in with SASL/SCRAM")
	s := newSession(cmd)
	cmd.AddCommand(userSet(s), userList(s), userDelete(s))
	return cmd
}

// mechanismFlag is the value of --mechanism.
type mechanismFlag fsm.ScramMechanism

// bothMechanisms is the default, so that an old password does not stay valid for the other mechanism.
const bothMechanisms mechanismFlag = 0

func (m *mechanismFlag) selected() []fsm.ScramMechanism {
	if *m == bothMechanisms {
		return []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512}
	}
	return []fsm.ScramMechanism{fsm.ScramMechanism(*m)}
}

// String implements pflag.Value.
func (m *mechanismFlag) String() string {
	if *m == bothMechanisms {
		return "both"
	}
	return fsm.ScramMechanism(*m).String()
}

// Type implements pflag.Value.
func (*mechanismFlag) Type() string { return "mechanism" }

// Set implements pflag.Value.
func (m *mechanismFlag) Set(text string) error {
	for _, known := range []mechanismFlag{mechanismFlag(fsm.ScramSHA256), mechanismFlag(fsm.ScramSHA512), bothMechanisms} {
		if strings.EqualFold(text, known.String()) {
			*m = known
			return nil
		}
	}
	return errors.New("want SCRAM-SHA-256, SCRAM-SHA-512 or both")
}

// alterScram sends requests that each change one credential, because a request may name a user only once (KIP-554).
// The outcome omits deletions of credentials that do not exist.
func alterScram(ctx context.Context, c securityClient, requests []*controllerv1.AlterScramCredentialsRequest, dryRun bool) (outcome, error) {
	out := outcome{dryRun: &controllerv1.DryRun{}}
	for _, req := range requests {
		req.Context, req.ValidateOnly = requestContext("AlterUserScramCredentials"), dryRun
		resp, err := c.AlterScramCredentials(ctx, req)
		if err != nil {
			return out, err
		}
		if dryRun {
			proto.Merge(out.dryRun, resp.GetDryRun())
		}
		for _, r := range resp.GetResults() {
			if r.GetError().GetCode() != controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND {
				out.items = append(out.items, item(fsm.ScramID{User: r.GetName(), Mechanism: mechanismOf(req)}.String(), r.GetError()))
			}
		}
	}
	return out, nil
}

func mechanismOf(req *controllerv1.AlterScramCredentialsRequest) fsm.ScramMechanism {
	if deletions := req.GetDeletions(); len(deletions) > 0 {
		return fsm.ScramMechanism(deletions[0].GetMechanism())
	}
	return fsm.ScramMechanism(req.GetUpsertions()[0].GetMechanism())
}
