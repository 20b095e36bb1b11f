package security

import (
	"bufio"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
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
				out.Items = append(out.Items,
					session.Item(fsm.ScramID{User: r.GetName(), Mechanism: mechanismOf(req)}.String(), r.GetError()))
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

// listedScram is one credential in the output of list.
type listedScram struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

var listScram = session.Query[*controllerv1.ListScramCredentialsRequest, *controllerv1.ListScramCredentialsResponse]{
	Verb: "list SCRAM credentials", Send: (*client.Client).ListScramCredentials, Decide: controller.ListScramCredentials,
}

func userList(s *session.Session) *cobra.Command {
	return s.AsOfFlag(&cobra.Command{
		Use: "list [USER...]", Aliases: []string{"describe"},
		Short: "List users and their SCRAM mechanisms", Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := listScram.RunAnywhere(s, cmd, &controllerv1.ListScramCredentialsRequest{
				Context: session.RequestContext("ListScramCredentials"), Names: args,
			}, viabroker.Client.ListScramCredentials)
			if err != nil {
				return err
			}
			list := []listedScram{}
			table := output.Rows{Head: []string{"user", "mechanism", "iterations"}}
			for _, shown := range resp.GetCredentials() {
				l := listedScram{User: shown.GetName(), Mechanism: fsm.ScramMechanism(shown.GetMechanism()).String(), Iterations: shown.GetIterations()}
				list = append(list, l)
				table.Add(l.User, l.Mechanism, l.Iterations)
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, list, table); err != nil {
				return err
			}
			for _, name := range args {
				if !slices.ContainsFunc(list, func(l listedScram) bool { return l.User == name }) {
					return exit.Failed("`skiff user list` shows all users", "user %q has no credential", name)
				}
			}
			return nil
		},
	})
}

const (
	// ScramIterations is Kafka's default.
	ScramIterations = 4096
	saltBytes       = 24
	// passwordBytesMax limits how much of standard input is read.
	passwordBytesMax = 4096
)

// ScramUpsertion salts and hashes a password (KIP-554), so that the password itself never leaves this process.
func ScramUpsertion(user string, m fsm.ScramMechanism, iterations int32, password string) (*controllerv1.ScramUpsertion, error) {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // crypto/rand.Read never returns an error
	salted, err := pbkdf2.Key(sha256.New, password, salt, int(iterations), sha256.Size)
	if m == fsm.ScramSHA512 {
		salted, err = pbkdf2.Key(sha512.New, password, salt, int(iterations), sha512.Size)
	}
	if err != nil {
		return nil, exit.Failed("", "salt the password: %v", err)
	}
	return &controllerv1.ScramUpsertion{Name: user, Mechanism: int32(m), Iterations: iterations, Salt: salt, SaltedPassword: salted}, nil
}

// PasswordRequests returns one request for each mechanism.
func PasswordRequests(user string, mechanism MechanismFlag, iterations int32, password string) (requests []*controllerv1.AlterScramCredentialsRequest, err error) {
	for _, m := range mechanism.selected() {
		u, err := ScramUpsertion(user, m, iterations, password)
		if err != nil {
			return nil, err
		}
		requests = append(requests, &controllerv1.AlterScramCredentialsRequest{Upsertions: []*controllerv1.ScramUpsertion{u}})
	}
	return requests, nil
}

// readPassword reads the first line of r. There is no password flag, because other users can read command lines.
func readPassword(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, passwordBytesMax)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", exit.Failed("", "read the password: %v", err)
	}
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", exit.Usage("printf %s \"$PASSWORD\" | skiff user set USER", "there is no password on the standard input")
	}
	return line, nil
}

func userSet(s *session.Session) *cobra.Command {
	mechanism, iterations, dryRun := BothMechanisms, int32(ScramIterations), false
	cmd := &cobra.Command{
		Use: "set USER", Aliases: []string{"create", "add", "alter"},
		Short: "Create a user or change a password, which is read from standard input", Args: session.OneArg,
		Example: "  skiff user set alice <password-file",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := readPassword(cmd.InOrStdin())
			if err != nil {
				return err
			}
			if iterations < 1 || iterations > 1<<20 { // the controller checks the exact range; this only bounds the hashing time
				return exit.Usage("use a value from 4096 to 16384", "--iterations %d is out of range", iterations)
			}
			session.WarnOfUserPrefix(cmd.ErrOrStderr(), args[0])
			requests, err := PasswordRequests(args[0], mechanism, iterations, password)
			if err != nil {
				return err
			}
			return s.MutateSecurity(cmd, dryRun,
				"set the password", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
					return AlterScram(ctx, c, requests, dryRun)
				})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256, SCRAM-SHA-512 or both")
	cmd.Flags().Int32Var(&iterations, "iterations", ScramIterations, "number of PBKDF2 iterations, from 4096 to 16384")
	return session.DryRunFlag(cmd, &dryRun)
}

func userDelete(s *session.Session) *cobra.Command {
	mechanism, dryRun := BothMechanisms, false
	cmd := &cobra.Command{
		Use: "delete USER", Aliases: []string{"remove"},
		Short: "Delete a user's password; the user's ACLs and delegation tokens remain", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.MutateSecurity(cmd, dryRun,
				"delete SCRAM credentials", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
					var requests []*controllerv1.AlterScramCredentialsRequest
					for _, m := range mechanism.selected() {
						requests = append(requests, &controllerv1.AlterScramCredentialsRequest{Deletions: []*controllerv1.ScramDeletion{{Name: args[0], Mechanism: int32(m)}}})
					}
					out, err := AlterScram(ctx, c, requests, dryRun)
					if err == nil && len(out.Items) == 0 {
						err = exit.Failed("`skiff user list` shows the existing credentials", "user %q has no such credential", args[0])
					}
					return out, err
				})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256, SCRAM-SHA-512 or both")
	return session.DryRunFlag(cmd, &dryRun)
}
