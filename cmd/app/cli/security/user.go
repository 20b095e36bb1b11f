package security

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// UserCommand returns `skiff user`.
func UserCommand() *cobra.Command {
	cmd := session.ParentCommand("user", "Manage the users that log in with SASL/SCRAM")
	s := session.New(cmd)
	cmd.AddCommand(userSet(s), userList(s), userDelete(s))
	return cmd
}

// MechanismFlag is the value of --mechanism.
type MechanismFlag fsm.ScramMechanism

// BothMechanisms is the default, so that an old password does not stay valid for the other mechanism.
const BothMechanisms MechanismFlag = 0

func (m *MechanismFlag) selected() []fsm.ScramMechanism {
	if *m == BothMechanisms {
		return []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512}
	}
	return []fsm.ScramMechanism{fsm.ScramMechanism(*m)}
}

// String implements pflag.Value.
func (m *MechanismFlag) String() string {
	if *m == BothMechanisms {
		return "both"
	}
	return fsm.ScramMechanism(*m).String()
}

// Type implements pflag.Value.
func (*MechanismFlag) Type() string { return "mechanism" }

// Set implements pflag.Value.
func (m *MechanismFlag) Set(text string) error {
	for _, known := range []MechanismFlag{MechanismFlag(fsm.ScramSHA256), MechanismFlag(fsm.ScramSHA512), BothMechanisms} {
		if strings.EqualFold(text, known.String()) {
			*m = known
			return nil
		}
	}
	return errors.New("want SCRAM-SHA-256, SCRAM-SHA-512 or both")
}

// AlterScram sends requests that each change one credential, because a request may name a user only once (KIP-554).
// The outcome omits deletions of credentials that do not exist.
func AlterScram(ctx context.Context, c session.SecurityClient, requests []*controllerv1.AlterScramCredentialsRequest, dryRun bool) (session.Outcome, error) {
	out := session.Outcome{DryRun: &controllerv1.DryRun{}}
	for _, req := range requests {
		req.Context, req.ValidateOnly = session.RequestContext("AlterUserScramCredentials"), dryRun
		resp, err := c.AlterScramCredentials(ctx, req)
		if err != nil {
			return out, err
		}
		if dryRun {
			proto.Merge(out.DryRun, resp.GetDryRun())
		}
		for _, r := range resp.GetResults() {
			if r.GetError().GetCode() != controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND {
				out.Items = append(out.Items, session.Item(fsm.ScramID{User: r.GetName(), Mechanism: mechanismOf(req)}.String(), r.GetError()))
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
